package strong

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/tiers"
)

const (
	denseRounds = 2
	// denseGap is the mean time between two calls of a denseLoad, far less than a long round trip.
	denseGap  = 8 * time.Millisecond
	densePath = "/dense"
)

// denseLoad reads and writes one znode through all members, without waiting for earlier calls. On
// long links, its read rounds overlap and its writes fill the windows. Its reads also hit the short
// time in which a deposed leader still responds.
//
// Such a history is too concurrent for package history, but one znode needs no search. Each write
// increments its version, so the calls are linearizable if no two writes get the same version, and
// each call shows the highest version that any call had returned before it began.
type denseLoad struct {
	c       *faultCluster
	nemesis *faults.Nemesis
	calls   sync.WaitGroup

	mu           sync.Mutex     // guards the fields below
	newest       int32          // the highest version that a call has returned
	acknowledged map[int32]bool // the versions of the successful writes
	unknown      int            // the number of writes with an unknown outcome
	reads        int            // the number of successful reads
	violation    error          // the first one
}

// run injects faults into a healthy cluster under the load, and adds the results to o.
func (d *denseLoad) run(ctx context.Context, seed uint64, o *outcome) {
	d.acknowledged = make(map[int32]bool)
	setup := tiers.Txn{Ops: []tiers.Op{create(densePath, "", tiers.Persistent)}}
	if _, err := tiers.Do(ctx, d.c.members[0].currentTier(), setup); err != nil {
		o.missf("create %s: %w", densePath, err)
		return
	}
	loadCtx, stop := context.WithCancel(ctx)
	d.calls.Go(func() {
		r := rand.New(rand.NewPCG(seed, 0xde5e))
		calls := []func(context.Context, *Tier){d.write, d.read, d.follow}
		for pause(loadCtx, time.Duration(r.ExpFloat64()*float64(denseGap))) {
			m, call := d.c.members[r.IntN(len(d.c.members))], calls[r.IntN(len(calls))]
			if tier := m.currentTier(); tier != nil {
				d.calls.Go(func() { call(ctx, tier) })
			}
		}
	})
	err := d.injectFaults(ctx)
	stop()
	d.calls.Wait()
	if err == nil {
		err = d.checkFinalVersion(ctx)
	}
	if err != nil {
		o.missf("dense load: %w", err)
	}
	o.fail(d.violation)
	o.denseReads = d.reads
}

func (d *denseLoad) injectFaults(ctx context.Context) error {
	for range denseRounds {
		schedule := faults.Generate(d.nemesis.Rand(), faults.Options{
			Length: 15 * time.Second, Gap: 1500 * ms,
			Make: func(r *rand.Rand) faults.Fault { return d.newFault(ctx, r) },
		})
		if err := d.nemesis.Run(ctx, schedule); err != nil {
			return err
		}
		if err := d.c.awaitRecovery(ctx); err != nil {
			return err
		}
	}
	return nil
}

// floor returns the lowest version that a read may return if it begins now.
func (d *denseLoad) floor() int32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.newest
}

func (d *denseLoad) read(ctx context.Context, tier *Tier) {
	floor := d.floor()
	v, err := tier.Read(ctx, tiers.Query{Path: densePath, Want: tiers.WantStat})
	d.recordRead(tier, floor, v.Stat.Version, err)
}

func (d *denseLoad) follow(ctx context.Context, tier *Tier) {
	floor := d.floor()
	r, err := tier.Follow(ctx, tiers.Query{Path: densePath, Want: tiers.WantStat}, nil).Wait(ctx)
	d.recordRead(tier, floor, r.View.Stat.Version, err)
}

func (d *denseLoad) recordRead(tier *Tier, floor, version int32, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err == nil:
		d.reads++
		d.observe("read", tier, version, floor)
	case errors.Is(err, tiers.ErrNoNode):
		d.failf("stale read: %s does not find %s", tier.cfg.Name, densePath)
	}
}

func (d *denseLoad) write(ctx context.Context, tier *Tier) {
	floor := d.floor()
	r, err := tiers.Do(ctx, tier, tiers.Txn{Ops: []tiers.Op{set(densePath, "")}})
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		d.unknown += boolInt(errors.Is(err, tiers.ErrUnknownOutcome))
		return
	}
	version := r.Results[0].Stat.Version
	if d.acknowledged[version] {
		d.failf("lost write: two writes have the version %d", version)
	}
	d.acknowledged[version] = true
	d.observe("write", tier, version, floor+1)
}

// observe records the version that a call has returned. Callers hold d.mu.
func (d *denseLoad) observe(call string, tier *Tier, version, floor int32) {
	if version < floor {
		d.failf("stale %s: %s returns version %d of %s, want at least %d",
			call, tier.cfg.Name, version, densePath, floor)
	}
	d.newest = max(d.newest, version)
}

// failf records a violation. Callers hold d.mu.
func (d *denseLoad) failf(format string, args ...any) {
	if d.violation == nil {
		d.violation = fmt.Errorf(format, args...)
		d.nemesis.Say("%v", d.violation)
	}
}

// checkFinalVersion verifies that no write was lost, applied twice, or applied although it was
// rejected. It returns an error only if it cannot read the version.
func (d *denseLoad) checkFinalVersion(ctx context.Context) error {
	tier := d.c.members[0].currentTier()
	v, err := tier.Read(ctx, tiers.Query{Path: densePath, Want: tiers.WantStat})
	if err != nil {
		return fmt.Errorf("read the final version: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observe("read", tier, v.Stat.Version, d.newest)
	if int(v.Stat.Version) > len(d.acknowledged)+d.unknown {
		d.failf("repeated write: the final version is %d, after %d acknowledged writes and %d with an unknown outcome",
			v.Stat.Version, len(d.acknowledged), d.unknown)
	}
	return nil
}
