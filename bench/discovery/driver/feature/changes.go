package feature

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"sync/atomic"
	"time"
)

// Logged is the prefix of Strata's strong route with a change log.
const Logged = "/logged"

// These are arguments of Client.KeepLog.
const (
	NoLog    = "none"
	largeLog = "64MiB" // holds all changes of a replay
	smallLog = "16KiB" // is full after the warm-up, so that each write also evicts a change
)

// keepLog sets the size of the change log, unless the system always keeps its history.
func keepLog(size string) func(*Client) error {
	return func(c *Client) error {
		if c.KeepLog == nil {
			return nil
		}
		return c.KeepLog(size)
	}
}

// storeLogged enables the change log, and stores the paths.
func (t *trial) storeLogged(size string, paths []string) error {
	return t.load(func(c *Client) error {
		if err := keepLog(size)(c); err != nil {
			return err
		}
		return t.store(paths, stored)(c)
	})
}

// deliverChange writes a value, and waits until a consumer has its old and its new state.
func deliverChange(t *trial) (operation, error) {
	dir := t.dir(Logged)
	paths := keys(dir, t.Size)
	if err := t.storeLogged(largeLog, paths); err != nil {
		return operation{}, err
	}
	cursor, err := t.Cursor(paths[0])
	if err != nil {
		return operation{}, err
	}
	return t.deliverBelow(dir, paths, func(dir string, report func(string)) error {
		report(stored)
		return t.Changes(t.ctx, dir, cursor, func(old, value string) error {
			report(value)
			return expect("size of the old value", len(old), valueSize, nil)
		})
	})
}

// replay reads Size commits from a cursor. Each has overwritten one key.
func replay(t *trial) (operation, error) {
	const writers = 250
	dir := t.dir(Logged)
	paths := keys(dir, writers)
	if err := t.storeLogged(largeLog, paths); err != nil {
		return operation{}, err
	}
	err := t.load(func(c *Client) (err error) {
		if t.cursor, err = c.Cursor(paths[0]); err != nil {
			return err
		}
		return parallel(t.Size, writers, func(i int) error {
			return c.Put(paths[i%writers], t.newValue(valueSize))
		})
	})

	return operation{do: func() error {
		ctx, stop := context.WithCancel(t.ctx)
		defer stop()
		changes, first := 0, 0 // first counts the changes that have replaced a loaded value
		err := t.Changes(ctx, dir, t.cursor, func(old, value string) error {
			if old == stored {
				first++
			}
			if changes++; changes == t.Size {
				stop()
			}
			return expect("size of both values", len(old)+len(value), 2*valueSize, nil)
		})
		if changes < t.Size {
			return fmt.Errorf("the replay has ended after %d of %d changes: %w", changes, t.Size, err)
		}
		return cmp.Or(expect("number of changes", changes, t.Size, nil),
			expect("number of replaced initial values", first, min(writers, t.Size), nil))
	}}, err
}

// putLogged compares the writes to one route with and without a change log.
func putLogged(t *trial) (operation, error) {
	op := t.write(1, valueSize, t.ownKey(Logged), t.Put)
	op.burden = func() (func() error, error) {
		return func() error { return t.KeepLog(NoLog) }, t.KeepLog(smallLog)
	}
	return op, t.KeepLog(NoLog)
}

// putBesideConsumers compares the writes to a route with a change log, with and without Size
// consumers of other paths on that route.
func putBesideConsumers(t *trial) (operation, error) {
	op := t.write(1, valueSize, t.ownKey(Logged), t.Put)
	var paths []string
	for _, dir := range keys(t.dir(Logged)+"/others", t.Size) {
		paths = append(paths, dir+"/value")
	}
	op.burden = func() (func() error, error) { return t.startConsumers(paths) }
	op.period = 4 * time.Second // of an idle consumer's reads
	return op, t.storeLogged(largeLog, paths)
}

// startConsumers starts a consumer of each path's directory, and returns when each has received a
// change. stop fails if a consumer has ended, or has received another change.
func (t *trial) startConsumers(paths []string) (stop func() error, err error) {
	cursor, err := t.Cursor(paths[0])
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(t.ctx)
	var changes, running atomic.Int64
	running.Store(int64(len(paths)))
	for _, key := range paths {
		t.workers.Go(func() {
			defer running.Add(-1)
			err := t.Changes(ctx, path.Dir(key), cursor, func(_, _ string) error {
				changes.Add(1)
				return nil
			})
			cancel(fmt.Errorf("the consumer of %s has stopped: %w", key, err))
		})
	}

	check := func() error {
		return expect("number of delivered changes", changes.Load(), int64(len(paths)), context.Cause(ctx))
	}
	stop = func() error {
		err := check()
		cancel(nil)
		return cmp.Or(err, t.until(func() error { return expect("running consumers", running.Load(), 0, nil) }))
	}
	if err := t.store(paths, t.newValue(valueSize))(t.Client); err != nil {
		return stop, err
	}
	return stop, t.until(check)
}
