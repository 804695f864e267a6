//go:build foreign

package blackbox

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/e2e/faults/internal/check"
)

const (
	cacheKeys = 24
	boundPath = "/config/bound" // followed by config.Bind in every Go client
)

// cacheRoots has one directory in each tier. Every client caches all of them.
var cacheRoots = []string{"/cached", "/config/cached", "/services/cached"}

// perform sends a request and records it as op, completed from the response.
func (r *round) perform(
	ctx context.Context, n *node, op check.Op, request ...string,
) (check.Op, error) {
	op.Client, op.Call = n.name, r.now()
	reply := n.call(ctx, request...)
	op.Return, op.Status = r.now(), reply.status
	switch {
	case !reply.ok():
	case op.Kind == check.Read:
		op.Value, op.Version = reply.fields[0], r.lastNumber(reply)
	case op.Kind == check.Write:
		op.Version = r.lastNumber(reply)
	case op.Kind == check.List:
		for _, name := range reply.fields {
			element, _, _ := strings.Cut(name, "-")
			op.Elements = append(op.Elements, element)
		}
	}
	r.history.add(op)
	return op, reply.err()
}

func (r *round) lastNumber(reply response) int64 {
	number, err := strconv.ParseInt(reply.fields[len(reply.fields)-1], 10, 64)
	if err != nil {
		r.t.Errorf("malformed driver response %v: %v", reply, err)
	}
	return number
}

func (r *round) read(ctx context.Context, n *node, path string) (check.Op, error) {
	return r.perform(ctx, n, check.Op{Kind: check.Read, Path: path}, "get", path)
}

func (r *round) write(ctx context.Context, n *node, path, expect string, version int64) {
	op := check.Op{Kind: check.Write, Path: path, Value: r.uniqueValue(), Expect: expect}
	r.perform(ctx, n, op, "set", path, op.Value, fmt.Sprint(version))
}

func (r *round) add(ctx context.Context, n *node) error {
	op := check.Op{Kind: check.Add, Path: r.path("/set"), Value: r.uniqueValue()}
	_, err := r.perform(ctx, n, op, "create", op.Path+"/"+op.Value+"-", op.Value, "sequential")
	return err
}

func (r *round) readAll(ctx context.Context, n *node) error {
	for _, path := range r.registers() {
		if _, err := r.read(ctx, n, path); err != nil {
			return err
		}
	}
	set := r.path("/set")
	_, err := r.perform(ctx, n, check.Op{Kind: check.List, Path: set}, "list", set)
	return err
}

func (r *round) createMode(rng *rand.Rand) string {
	if r.acls {
		return pick(rng, "open", "protected")
	}
	return "open"
}

// runData reads and writes the registers, adds to the set, and occasionally reconnects.
func (r *round) runData(ctx context.Context, rng *rand.Rand, n *node) {
	for sleep(ctx, seconds(rng, 0, 0.1*float64(len(r.clients)))) {
		path := pick(rng, r.registers()...)
		switch percent := rng.IntN(100); {
		case percent < 20:
			r.read(ctx, n, path)
		case percent < 45:
			r.write(ctx, n, path, "", -1)
		case percent < 60:
			if seen, err := r.read(ctx, n, path); err == nil {
				r.write(ctx, n, path, seen.Value, seen.Version)
			}
		case percent < 96:
			r.add(ctx, n)
		default:
			n.call(ctx, "reconnect")
		}
	}
}

// hold acquires a lock, calls onGrant if it is set, and keeps the lock for the given duration or
// until it is lost. It returns an error if the client never confirmed ownership.
func (r *round) hold(
	ctx context.Context, n *node, path string, duration time.Duration, onGrant func(),
) error {
	p, handle := n.current(), r.uniqueValue()
	defer p.call(ctx, requestTimeout, "release", handle)
	// A stalled request makes a ZooKeeper client disconnect on its own, which would hide a server
	// that fails to disconnect it. Long-lived holders therefore use an otherwise idle session.
	session := "busy"
	if duration > sessionTimeout {
		session = "idle"
	}
	grant := p.call(ctx, requestTimeout, "acquire", handle, path, session)
	if !grant.ok() {
		return grant.err()
	}
	op := check.Op{
		Client: n.name, Kind: check.Hold, Path: path, Version: r.lastNumber(grant), Call: r.now(),
	}
	if onGrant != nil {
		onGrant()
	}
	for {
		sent := r.now()
		reply := p.call(ctx, requestTimeout, "holds", handle)
		if reply.ok() {
			op.Return, op.Status = sent, check.OK
		}
		if reply.status == check.Failed || sent-op.Call >= duration ||
			!sleep(ctx, 300*time.Millisecond) {
			break
		}
	}
	if op.Status != check.OK {
		return fmt.Errorf("ownership of %s was not confirmed", path)
	}
	r.history.add(op)
	return nil
}

// runSharedLock takes short turns at a lock for which all clients contend.
func (r *round) runSharedLock(ctx context.Context, rng *rand.Rand, n *node) {
	for sleep(ctx, seconds(rng, 0.5, 4)) {
		r.hold(ctx, n, r.path("/locks/shared"), seconds(rng, 0, 0.6), nil)
	}
}

// runLongLock holds a lock for as long as possible while rivals wait for it, so that every
// client is a holder when a fault starts.
func (r *round) runLongLock(ctx context.Context, rng *rand.Rand, owner *node) {
	path := r.path("/locks/" + owner.name)
	var rivals sync.WaitGroup
	defer rivals.Wait()
	startRivals := sync.OnceFunc(func() {
		candidates := shuffled(rng, without(without(r.clients, r.idle...), owner))
		for _, n := range candidates[:min(3, len(candidates))] {
			rivals.Go(func() {
				for sleep(ctx, time.Second) {
					r.hold(ctx, n, path, time.Second, nil)
				}
			})
		}
	})
	for sleep(ctx, 300*time.Millisecond) {
		r.hold(ctx, owner, path, time.Hour, startRivals)
	}
}

// runCacheWrites changes each cached key at most once, because a second change would repair a
// cache that missed the first.
func (r *round) runCacheWrites(ctx context.Context, rng *rand.Rand, root string) {
	var writes sync.WaitGroup
	defer writes.Wait()
	for _, key := range rng.Perm(cacheKeys) {
		if !sleep(ctx, seconds(rng, 0, 1.8)) {
			return
		}
		n, path := pick(rng, without(r.clients, r.idle...)...), fmt.Sprintf("%s/k%d", root, key)
		mode, remove := r.createMode(rng), rng.IntN(3) == 0
		writes.Go(func() {
			if remove {
				n.call(ctx, "delete", path)
			} else if n.call(ctx, "set", path, r.uniqueValue(), "-1").status == check.Failed {
				n.call(ctx, "create", path, r.uniqueValue(), mode)
			}
		})
	}
}

func (r *round) compareCaches(ctx context.Context, root string) error {
	tree := r.observer.call(ctx, "dump", root)
	if !tree.ok() {
		return fmt.Errorf("read %s: %w", root, tree.err())
	}
	return concurrently(r.clients, func(n *node) error {
		cache := n.call(ctx, "cache", root)
		if err := cmp.Or(cache.err(), check.CompareCache(cache.fields, tree.fields)); err != nil {
			return fmt.Errorf("%s at %s: %w", root, n, err)
		}
		return nil
	})
}

// changeBoundValue writes the bound value once, at a random time.
func (r *round) changeBoundValue(ctx context.Context, rng *rand.Rand) {
	if sleep(ctx, seconds(rng, 3, 14)) {
		r.observer.call(ctx, "set", boundPath, r.uniqueValue(), "-1")
	}
}

func (r *round) compareBoundValues(ctx context.Context) error {
	want := r.observer.call(ctx, "get", boundPath)
	if !want.ok() {
		return fmt.Errorf("read %s: %w", boundPath, want.err())
	}
	goClients := filter(r.clients, func(n *node) bool { return n.targets == nil })
	return concurrently(goClients, func(n *node) error {
		if got := n.call(ctx, "bound", boundPath); !got.ok() || got.fields[0] != want.fields[0] {
			return fmt.Errorf("config.Bind at %s has %v, want %s", n, got.fields, want.fields[0])
		}
		return nil
	})
}
