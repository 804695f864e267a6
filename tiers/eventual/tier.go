package eventual

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/freespace"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sleepclock"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
	"github.com/strata-coord/strata/tiers/internal/feed"
)

// Tier is one member's part of the eventual tier. It implements tiers.Tier; its methods may be
// called concurrently.
type Tier struct {
	cfg    Config
	log    *slog.Logger
	origin crdt.Origin
	view   *view
	writer *writer
	disk   *journal // nil without a directory
	spread *spread
	gossip *gossip
	feeds  *feed.Feeder
	seen   atomic.Pointer[hosts] // the last that hosts made
	kept   keepers               // see Kept
	port   *peernet.Port         // to be closed; nil: it is somebody else's

	clocks   *clocks
	complete completeness

	started time.Time
	clock   *sleepclock.Clock
	awake   time.Time // started, on clock
	stop    context.CancelFunc
	work    sync.WaitGroup
	once    sync.Once
	err     error // of the stop; set by once
}

var _ tiers.Tier = (*Tier)(nil)

// Open starts this member's part. It does not wait for other members. Errors: bad Config, an
// address that is taken, a directory that can't be read or is corrupt.
func Open(cfg Config) (*Tier, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	if cfg.Port != nil {
		return start(cfg)
	}
	options := peernet.Options{Keys: cfg.Keys, Logger: cfg.Logger}
	port, err := peernet.Open(peernet.System(), cfg.Bind, options)
	if err != nil {
		return nil, fmt.Errorf("eventual: %w", err)
	}
	cfg.Port = port
	t, err := start(cfg)
	if err != nil {
		return nil, errors.Join(err, port.Close())
	}
	t.port = port
	return t, nil
}

func start(cfg Config) (_ *Tier, err error) {
	if cfg.Advertise == "" {
		cfg.Advertise = cfg.Port.Addr().String()
	}
	t := &Tier{cfg: cfg, log: cfg.Logger, started: time.Now(), clock: sleepclock.System()}
	t.awake = t.clock.Now()
	t.clocks = newClocks(t.started, cfg.Clock)
	t.origin = crdt.Origin{Name: cfg.Name, Incarnation: uint64(t.clocks.first.UnixMilli())}
	records := crdt.New()
	if cfg.Dir != "" {
		space := &freespace.Watch{Space: cfg.Space, Reserve: cfg.DiskReserve}
		if t.disk, err = openJournal(cfg.Dir, records, space, t.clocks, t.log); err != nil {
			return nil, err
		}
		t.origin.Incarnation = t.disk.incarnation
	}
	t.view = newView(records, cfg.Mounts, cfg.Zxid)
	t.view.clocks = t.clocks
	t.view.closer, _ = cfg.Register.(closeReporter)
	if t.writer, err = newWriter(t); err != nil {
		return nil, errors.Join(err, t.disk.close())
	}
	t.hideEnded()
	t.disk.start(t.durable, t.known)
	if t.gossip, err = newGossip(t); err != nil {
		return nil, errors.Join(err, t.disk.close())
	}
	t.spread = newSpread(t)
	t.feeds = newFeeder(t)
	if err := t.gossip.start(); err != nil {
		return nil, errors.Join(err, t.spread.close(), t.disk.close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	t.stop = cancel
	for _, f := range []func(context.Context){
		t.followMembers, t.compareForever, t.rejoinForever, t.watchHosts, t.reapForever,
	} {
		t.work.Go(func() { f(ctx) })
	}
	return t, nil
}

// Leave tells the others that this member goes on purpose: they don't count it any more when they
// look for a majority. Close is still to be called. Ephemerals hosted here stay for their sessions'
// timeouts, so that their clients can move.
func (t *Tier) Leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// An unresponsive peer must not use up the time for the gossip broadcast.
	deadline, _ := ctx.Deadline()
	direct, cancelDirect := context.WithTimeout(ctx, time.Until(deadline)/3)
	defer cancelDirect()
	t.spread.farewell(direct)
	return t.gossip.leave(ctx)
}

// Close stops this member's part. Later calls return the same error.
func (t *Tier) Close() error {
	t.once.Do(func() {
		t.stop()
		t.gossip.interrupt()
		t.feeds.Close()
		t.work.Wait()
		t.err = errors.Join(t.gossip.close(), t.spread.close(), t.disk.close())
		if t.port != nil {
			t.err = errors.Join(t.err, t.port.Close())
		}
	})
	return t.err
}

// Addr is the address under which the others reach this member.
func (t *Tier) Addr() string { return t.cfg.Advertise }

// Contract is the same for every path.
func (t *Tier) Contract(string) tiers.Contract {
	return tiers.Contract{Tier: "eventual", Ephemeral: true, Expiring: true, ACLs: true,
		MinorityWritable: true, SequentialPerMember: t.cfg.Number != nil}
}

// Read answers from this member's memory, at once: neither q.Fresh nor q.AtLeast can hold it, as
// others' writes may be behind a partition. View.Staleness is the time since the last comparison
// with the member for which that is longest, of those that are alive; 0 for a member alone. It is
// reckoned four times a second, for the end of that time.
func (t *Tier) Read(_ context.Context, q tiers.Query) (v tiers.View, err error) {
	v.Staleness = time.Duration(t.spread.stale.Load())
	err = t.view.read(&q, &v)
	return v, err
}

// Submit applies txn at once, or refuses it. Errors: ErrContract, ErrSessionExpired and those of
// its op.
func (t *Tier) Submit(_ context.Context, txn tiers.Txn) *tiers.Pending {
	r, err := t.writer.write(&txn)
	return tiers.Completed(r, err)
}

// Follow answers q once after is answered.
func (t *Tier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	return tiers.FollowAnswered(ctx, t, q, after)
}

// Touch notes that a session hosted here was heard of; only Config.Expire needs it.
func (t *Tier) Touch(id tiers.SessionID) {
	if !t.cfg.Expire {
		return
	}
	t.view.mu.Lock()
	defer t.view.mu.Unlock()
	wrote := t.writer.hear(id, time.Now())
	for _, r := range wrote {
		t.writer.commit(r)
	}
	t.out(wrote)
}

// AddWatch arms a watch from now on.
func (t *Tier) AddWatch(path string, s tiers.Scope, w tiers.Watcher) error {
	t.view.hub.Add(path, s, w)
	return nil
}

// HasWatch tells whether w watches path so.
func (t *Tier) HasWatch(w tiers.Watcher, path string, s tiers.Scope) bool {
	return t.view.hub.Has(path, s, w)
}

// Unwatch removes watches of w.
func (t *Tier) Unwatch(w tiers.Watcher, path string, s tiers.Scope) bool {
	return t.view.hub.Remove(path, s, w)
}

// Stats counts what this member holds.
type Stats struct {
	Znodes     int   `json:"znodes"`
	Records    int   `json:"records"` // tombstones included
	Watches    int   `json:"watches"`
	Ephemerals int   `json:"ephemerals"`
	DataBytes  int64 `json:"data_bytes"` // of the znodes' data
}

// Stats may be called at any time.
func (t *Tier) Stats() Stats {
	_, _, watches := t.view.hub.Stats()
	t.view.mu.RLock()
	defer t.view.mu.RUnlock()
	return Stats{Znodes: len(t.view.znodes), Records: t.view.records.Len(), Watches: watches,
		Ephemerals: t.view.totals.ephemerals, DataBytes: t.view.totals.bytes}
}

// durable are the records that are kept on disk.
func (t *Tier) durable() (rs []*crdt.Record) {
	t.view.mu.RLock()
	defer t.view.mu.RUnlock()
	return recordsOf(t.view.records)
}

// known is what this member knows, for its disk.
func (t *Tier) known() *parcel {
	t.view.mu.RLock()
	defer t.view.mu.RUnlock()
	r := t.view.records
	return &parcel{known: r.Known(), relayed: r.Relayed(), time: t.clocks.wall(time.Now()).UnixMilli()}
}

// followMembers keeps a peer for each member that is alive.
func (t *Tier) followMembers(ctx context.Context) {
	for {
		t.spread.follow(t.gossip.reachable())
		select {
		case <-ctx.Done():
			return
		case <-t.gossip.moved:
		}
	}
}

// compareForever has what is known compared about every SyncInterval, and drops old tombstones.
func (t *Tier) compareForever(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	forgotten := t.started
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-timer.C:
			t.spread.compareNext()
			if now.Sub(forgotten) > min(time.Minute, t.cfg.TombstoneAge/10) {
				forgotten = now
				t.forget(now)
			}
			timer.Reset(t.cfg.SyncInterval/2 + rand.N(t.cfg.SyncInterval))
		}
	}
}

// forget drops what is older than TombstoneAge: tombstones, and members that nobody has heard of
// since.
func (t *Tier) forget(now time.Time) {
	before := now.Add(-t.cfg.TombstoneAge)
	v := t.view
	v.mu.Lock()
	came := t.clocks.at() - clock(t.cfg.TombstoneAge.Milliseconds())
	v.records.ForgetHidden(came, func(path string) (*crdt.Record, bool) {
		z := v.znodes[path]
		if z == nil {
			return nil, false
		}
		return z.record, true
	})
	v.mu.Unlock()
	t.spread.prune(t.clock.Now().Add(-100 * t.cfg.TombstoneAge))
	for _, m := range t.Members() {
		last := m.LastAlive
		if last.IsZero() {
			last = t.started
		}
		if last.Before(before) {
			t.Forget(m.Name)
		}
	}
}

// remembered is for how long others can be relied on to tell of a deletion.
func (t *Tier) remembered() time.Duration { return t.cfg.TombstoneAge / 10 * 9 }

// Join makes this member and the one at addr know each other, with all that they know. It returns
// when they have spoken.
func (t *Tier) Join(addr string) error {
	if err := t.gossip.join(context.Background(), addr); err != nil {
		return fmt.Errorf("eventual: join %s: %w", addr, err)
	}
	return nil
}

// Forget drops what this member knows of one that is gone for good: it is no longer tried, and does
// not count when a majority is looked for. A member that is alive is not forgotten.
func (t *Tier) Forget(name string) {
	t.gossip.forget(name)
}
