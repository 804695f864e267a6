package feature

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
)

// idleSeconds is the length of an idle sample, which must include work that recurs every second.
const idleSeconds = 2

// watch starts one watcher per element of paths. Its function waits until n watchers have received
// a value, and fails if any watcher has failed.
func (t *trial) watch(
	paths []string, watch func(string, func(string)) error,
) (await func(value string, n int) error, err error) {
	received := make(chan string, len(paths))
	failed, fail := context.WithCancelCause(t.ctx)
	err = parallel(len(paths), 32, func(i int) error {
		started := make(chan struct{})
		t.workers.Go(func() {
			var last string
			err := watch(paths[i], func(value string) {
				switch {
				case last == "":
					close(started)
				case value != last:
					received <- value
				}
				last = value
			})
			fail(fmt.Errorf("watcher %d of %d has stopped: %w", i+1, len(paths), err))
		})
		select {
		case <-started:
		case <-failed.Done():
		}
		return context.Cause(failed)
	})

	return func(want string, n int) error {
		for range n {
			select {
			case got := <-received:
				if err := expect("delivered value", got, want, nil); err != nil {
					return err
				}
			case <-failed.Done():
				return context.Cause(failed)
			}
		}
		return context.Cause(failed)
	}, err
}

// deliver is an operation that changes one of the paths, and waits for its watchers.
func (t *trial) deliver(
	paths []string, watchersPerPath int, watch func(string, func(string)) error,
) (operation, error) {
	if err := t.load(t.store(paths, stored)); err != nil {
		return operation{}, err
	}
	await, err := t.watch(slices.Repeat(paths, watchersPerPath), watch)
	return t.writeAndAwait(paths, watchersPerPath, await), err
}

// deliverBelow is like deliver, but has one watcher of the directory of the paths, which must exist.
func (t *trial) deliverBelow(
	dir string, paths []string, watch func(string, func(string)) error,
) (operation, error) {
	await, err := t.watch([]string{dir}, watch)
	return t.writeAndAwait(paths, 1, await), err
}

func (t *trial) writeAndAwait(paths []string, watchers int, await func(string, int) error) operation {
	turn := 0
	return operation{items: watchers, do: func() error {
		turn++
		value := t.newValue(valueSize)
		if err := t.Put(paths[turn%len(paths)], value); err != nil {
			return err
		}
		return await(value, watchers)
	}}
}

func watchTree(t *trial) (operation, error) {
	paths := keys(t.dir(strong), t.Size)
	if err := t.load(t.store(paths, stored)); err != nil {
		return operation{}, err
	}
	return t.deliverBelow(t.dir(strong), paths, t.WatchTree)
}

func watchOne(t *trial) (operation, error) {
	return t.deliver(keys(t.dir(strong), t.Size), 1, t.Watch)
}

func watchAll(t *trial) (operation, error) {
	op, err := t.deliver(keys(t.dir(readonly), 1), t.Size, t.Watch)
	// The pause lets every poll reach the server before the change.
	op.before = func() error { return burst.Sleep(t.ctx, 100*time.Millisecond) }
	return op, err
}

// idle is an operation that waits. check confirms that the watchers still work.
func (t *trial) idle(check func() error) (operation, error) {
	op := operation{
		do:    func() error { return burst.Sleep(t.ctx, idleSeconds*time.Second) },
		check: check, items: idleSeconds, events: wakeUps, eventName: "wake-ups",
	}
	return op, burst.Sleep(t.ctx, time.Second) // the watchers finish starting
}

func idleValues(t *trial) (operation, error) {
	change, err := t.deliver(keys(t.dir(readonly), t.Size), 1, t.Bind)
	if err != nil {
		return operation{}, err
	}
	return t.idle(change.do)
}
