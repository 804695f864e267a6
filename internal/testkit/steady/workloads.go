// Package steady has everyday workloads whose live data stays constant. A cluster that runs them
// must therefore need constant resources, apart from the data that it retains deliberately.
//
// This package's test checks that for each workload on fake time. Package e2e/soak runs all of them
// together against real processes.
package steady

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Directories on the default routes.
const (
	StrongDir   = "/steady"
	ReadonlyDir = "/config/steady"
	EventualDir = "/services/steady"
	// LargeDir is the parent of the value that [LargeValues] writes.
	LargeDir = ReadonlyDir + "/large"
)

// LargeValueSize is slightly more than fits in a transaction.
const LargeValueSize = 4<<20 + 64<<10

// Workload performs round n of a workload. If it succeeds, the live data is as large as it was
// before. Most workloads derive new names from n. A workload's rounds must not run concurrently.
type Workload func(ctx context.Context, c strata.Client, n int) error

// name returns a path that is unique to round n. Its length does not depend on n.
func name(prefix string, n int) string { return fmt.Sprintf("%s-%08d", prefix, n) }

// Locks acquires and releases a lock with a new name.
func Locks(ctx context.Context, c strata.Client, n int) error {
	held, err := lock.New(c, name("/locks/steady/order", n)).Acquire(ctx)
	if err != nil {
		return err
	}
	return held.Release(ctx)
}

// Sessions opens a session, creates an ephemeral znode in each tree, and closes the session.
func Sessions(ctx context.Context, c strata.Client, n int) error {
	s, err := c.NewSession(ctx, 30*time.Second)
	if err != nil {
		return err
	}
	return errors.Join(createEphemerals(ctx, s, "session", n), s.Close(ctx))
}

// Expiries is like [Sessions], but lets the session expire, as a crashed client would.
func Expiries(ctx context.Context, c strata.Client, n int) error {
	s, err := c.NewSession(ctx, 10*time.Second)
	if err != nil {
		return err
	}
	return errors.Join(createEphemerals(ctx, s, "crashed", n), s.Abandon(ctx, tiers.ErrClosed))
}

func createEphemerals(ctx context.Context, s *session.Session, prefix string, n int) error {
	for _, dir := range []string{StrongDir, EventualDir} {
		_, err := tiers.Do(ctx, s.Tier(), tiers.Txn{Session: s.ID(), Ops: []tiers.Op{{
			Kind: tiers.OpCreate, Path: name(dir+"/"+prefix, n), Mode: tiers.Ephemeral,
			ACL: tiers.OpenACL,
		}}})
		if err != nil {
			return err
		}
	}
	return nil
}

// Queues adds an item to a queue, and then consumes all items.
func Queues(ctx context.Context, c strata.Client, _ int) error {
	const queue = StrongDir + "/queue"
	if _, _, err := data.Create(ctx, c, queue+"/item-", []byte("job"), data.Sequential()); err != nil {
		return err
	}
	items, err := data.Children(ctx, c, queue)
	if err != nil {
		return err
	}
	for _, item := range items {
		if err := data.Delete(ctx, c, queue+"/"+item); err != nil {
			return err
		}
	}
	return nil
}

func instance(n int) discovery.Instance {
	return discovery.Instance{Addr: name("host", n) + ".example:9090"}
}

// Registrations registers an instance at a new address, waits until a watcher lists it, and
// deregisters it.
func Registrations(ctx context.Context, c strata.Client, n int) (err error) {
	const service = EventualDir + "/api"
	watcher, err := discovery.Watch(ctx, c, service)
	if err != nil {
		return err
	}
	defer watcher.Close()
	added := instance(n)
	registration, err := discovery.Register(ctx, c, service, added)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, registration.Close()) }()
	for watcher.Set().Get(added.Addr) == nil {
		select {
		case <-watcher.Changed():
		case <-ctx.Done():
			return fmt.Errorf("wait until %s lists %s: %w", service, added.Addr, ctx.Err())
		}
	}
	return nil
}

// Drains registers an instance at a new address, drains it and stops it, as a deployment does. The
// author and the reason are as long as possible, so that 600 drains fill the service's settings.
func Drains(ctx context.Context, c strata.Client, n int) (err error) {
	const service = EventualDir + "/replaced"
	added := instance(n)
	registration, err := discovery.Register(ctx, c, service, added)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, registration.Close()) }()
	author, reason := strings.Repeat("a", 64), strings.Repeat("r", 256)
	err = discovery.Mark(ctx, c, service, added.Addr, discovery.Draining, author, reason)
	if err != nil {
		return err
	}
	settings, err := discovery.GetSettings(ctx, c, service)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(settings.Drains, func(d discovery.Drain) bool { return d.ID == added.Addr }) {
		return fmt.Errorf("the drain of %s was not stored beside %d others", added.Addr, len(settings.Drains))
	}
	return nil
}

// Configuration writes one of three values on a route with a version history.
func Configuration(ctx context.Context, c strata.Client, n int) error {
	value := fmt.Appendf(nil, `{"release": %q}`, name("release", n))
	_, err := config.Put(ctx, c, name(ReadonlyDir+"/settings", n%3), value, "routine change")
	return err
}

// LargeValues replaces all chunks of one large value, and reads the value.
func LargeValues(ctx context.Context, c strata.Client, _ int) error {
	const path = LargeDir + "/database"
	value := make([]byte, LargeValueSize)
	if _, err := rand.Read(value); err != nil {
		return err
	}
	if _, err := data.Put(ctx, c, path, value); err != nil {
		return err
	}
	got, _, err := data.Get(ctx, c, path)
	if err == nil && !bytes.Equal(got, value) {
		return fmt.Errorf("%s does not have the value that was just written", path)
	}
	return err
}

// TTLs creates a znode with a new name and a TTL of ten seconds in each tree.
func TTLs(ctx context.Context, c strata.Client, n int) error {
	for _, dir := range []string{StrongDir, EventualDir} {
		_, err := data.Put(ctx, c, name(dir+"/presence/user", n), nil, data.TTL(10*time.Second))
		if err != nil {
			return err
		}
	}
	return nil
}

// EventualParents creates a sequential child of a new parent on an eventual route, and deletes
// both.
func EventualParents(ctx context.Context, c strata.Client, n int) error {
	parent := name(EventualDir+"/jobs/job", n)
	child, _, err := data.Create(ctx, c, parent+"/worker-", nil, data.Sequential())
	if err != nil {
		return err
	}
	if err := data.Delete(ctx, c, child); err != nil {
		return err
	}
	return data.Delete(ctx, c, parent)
}

// Watches watches a znode on each tier until it reports a write. The name is new, except on the
// readonly route, whose version history would retain every name.
func Watches(ctx context.Context, c strata.Client, n int) error {
	for _, path := range []string{name(StrongDir+"/result", n), name(EventualDir+"/result", n)} {
		if err := watchWrite(ctx, c, path, n); err != nil {
			return err
		}
		if err := data.Delete(ctx, c, path); err != nil {
			return err
		}
	}
	return watchWrite(ctx, c, ReadonlyDir+"/watched", n)
}

// watchWrite starts a watch, writes the znode, and waits for the event. Half of the watches are
// recursive, and so use a change feed.
func watchWrite(ctx context.Context, c strata.Client, path string, n int) error {
	var options []data.Option
	if n%4 < 2 {
		options = append(options, data.Recursive())
	}
	value := []byte(name("value", n))
	for event, err := range data.Watch(ctx, c, path, options...) {
		switch {
		case err != nil:
			return err
		case event.Kind == data.Complete:
			if _, err := data.Put(ctx, c, path, value); err != nil {
				return err
			}
		case bytes.Equal(event.Value, value):
			return nil
		}
	}
	return fmt.Errorf("wait for a watch event of %s: %w", path, ctx.Err())
}

// RecentWrites is the most writes that a member remembers in each tree, as outcomes of transactions
// and as the history of its change feeds. Both are limited by count, and not by age.
const RecentWrites = 65 << 10

// Overwrite pipelines count writes to one znode in each tree. They displace as many of the
// [RecentWrites].
func Overwrite(ctx context.Context, c strata.Client, count int) error {
	const pipelineDepth = 128
	for _, path := range []string{StrongDir, EventualDir} {
		for left := count; left > 0; left -= pipelineDepth {
			pending := make([]*tiers.Pending, min(left, pipelineDepth))
			for i := range pending {
				pending[i] = c.Tier().Submit(ctx, tiers.Txn{Ops: []tiers.Op{{
					Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion,
				}}})
			}
			for _, p := range pending {
				if _, err := p.Wait(ctx); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Prepare creates the directories that the workloads require.
func Prepare(ctx context.Context, c strata.Client) error {
	for _, dir := range []string{StrongDir, EventualDir} {
		if _, err := data.Put(ctx, c, dir, nil); err != nil {
			return err
		}
	}
	return nil
}
