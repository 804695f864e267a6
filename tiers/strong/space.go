package strong

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/freespace"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

// space is how much room the members' disks have.
//
// A full disk would end all writes at random places. So a part of each disk is kept back
// (Config.DiskReserve): unless a majority of the voters, the leader among them, has more than that,
// all members refuse what clients write. Reads, and what frees space (deletes, the ends of
// sessions) or needs little (elections), go on. Each member tells the leader its room when it asks
// for a sign of life, and hears in the answer whether clients are refused, and why. A leader that
// is short of room itself hands over to a voter that is not.
type spaceMonitor struct {
	*engine
	metrics   *metrics
	handover  func(context.Context) error
	free      freespace.Watch
	remeasure notify.Signal // asks for a measurement now; capacity 1
	// making: a snapshot that makes room may take what is kept back.
	reclaiming atomic.Bool

	mu  sync.Mutex
	own diskSpace // guarded by mu
	// Guarded by mu; what others told this member, most of it while it leads.
	members map[string]spaceReport
	written uint64 // guarded by mu; bytes proposed here since the last measurement
	// Guarded by mu; why clients are refused, as the leader says it; empty: they are not.
	refusal string
}

func newSpace(e *engine, m *metrics, holds func() uint64) *spaceMonitor {
	cfg := &e.cfg
	return &spaceMonitor{
		engine: e, metrics: m,
		free:      freespace.Watch{Space: cfg.Space, Reserve: cfg.DiskReserve, Holds: holds},
		remeasure: notify.NewSignal(), members: make(map[string]spaceReport),
	}
}

// room is what a member says of its disk.
type diskSpace struct {
	_msgpack struct{} `msgpack:",as_array"`
	Member   string
	Free     uint64 // bytes
	Reserve  uint64 // bytes; 0: Free is not known
}

func (r diskSpace) of() freespace.Room { return freespace.Room{Free: r.Free, Reserve: r.Reserve} }

// short reports whether no more than the reserve is free.
func (r diskSpace) short() bool { return r.of().Short() }

func (r diskSpace) String() string { return r.Member + " has " + r.of().String() }

type spaceReport struct {
	diskSpace
	at time.Time
}

// measure measures this member's disk.
func (s *spaceMonitor) measure(member string) error {
	if err := s.free.Measure(); err != nil {
		return err
	}
	now := s.free.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.own = diskSpace{Member: member, Free: now.Free, Reserve: now.Reserve}
	s.written = 0
	return nil
}

// wrote notes that so many bytes go to the log: a good part of the reserve is not to be written
// between two measurements.
func (s *spaceMonitor) wrote(n int) {
	s.mu.Lock()
	s.written += uint64(n)
	due := s.own.Reserve > 0 && s.written > s.own.Reserve/8
	s.mu.Unlock()
	if due {
		s.remeasure.Set()
	}
}

// report returns what this member tells the leader.
func (s *spaceMonitor) report() []byte {
	s.mu.Lock()
	own := s.own
	s.mu.Unlock()
	b, err := wire.Marshal(&own)
	if err != nil { // it can't be: there is nothing in it that fails
		return nil
	}
	return b
}

// hear notes the report of another member.
func (s *spaceMonitor) handleReport(body []byte) error {
	var r diskSpace
	if len(body) == 0 {
		return nil
	}
	if err := wire.Unmarshal(body, &r); err != nil {
		return fmt.Errorf("malformed report of room: %w", err)
	}
	s.mu.Lock()
	s.members[r.Member] = spaceReport{r, time.Now()}
	s.mu.Unlock()
	return nil
}

// told notes what the leader says: why clients are refused, or nothing.
func (s *spaceMonitor) setRefusal(refusal string) {
	s.mu.Lock()
	s.refusal = refusal
	s.mu.Unlock()
}

// word returns why clients are refused; empty: they are not. It holds what a leader said last, also
// while there is none.
func (s *spaceMonitor) refusalReason() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refusal
}

// judge finds, for a leader, why clients are refused. settled: it has led for long enough to have
// heard of all that live; before, what the last leader said holds unless those that were heard
// disprove it. roomier tells that it should rather not lead: its own disk is short, and not those
// of a majority.
func (s *spaceMonitor) evaluate(
	others []string, now time.Time, timeout time.Duration, settled bool,
) (refusal string, roomier bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	enough, unheard, need, names := 0, 0, (len(others)+1)/2+1, ""
	short := s.own.short()
	if short {
		names = ", " + s.own.String()
	} else {
		enough++
	}
	for _, name := range others {
		r, known := s.members[name]
		switch {
		case known && now.Sub(r.at) < timeout && !r.short():
			enough++
		case !known && !settled:
			unheard++
		case known && now.Sub(r.at) < timeout:
			short = true
			names += ", " + r.String()
		case settled:
			names += ", " + name + " does not answer"
		}
	}
	roomier = s.own.short() && enough >= need
	switch {
	case s.refusal != "" && enough < need && enough+unheard >= need:
		return s.refusal, roomier
	case !short, enough+unheard >= need && !s.own.of().Starved():
		return "", roomier
	}
	if roomier {
		return s.own.String() + ", and leads: another member takes over", true
	}
	return fmt.Sprintf(
		"%d of %d voters have room on their disks, %d are needed (%s): "+
			"make room there, deletes are taken",
		enough, len(others)+1, need, names[2:],
	), roomier
}

// run measures this member's room, and judges that of the cluster while this member leads.
func (s *spaceMonitor) run(ctx context.Context) {
	tick := time.NewTicker(s.cfg.Heartbeat)
	defer tick.Stop()
	var next time.Time  // not handed over before
	var hurry time.Time // since when another one should lead; zero: it need not
	var refusing string
	for {
		err := s.disk.Do(
			disk.OfRoom, false, func(*disk.Flight) error { return s.measure(s.cfg.Name) },
		)
		if err != nil {
			s.log.Debug("the room on the disk is not known", "dir", s.cfg.Dir, "err", err)
		}
		now := time.Now()
		if s.leaderTerm() != 0 {
			others, _ := s.voters()
			settled := now.Sub(s.metrics.read().LeadsSince) > 10*s.cfg.Heartbeat
			refusal, roomier := s.evaluate(others, now, 10*s.cfg.Heartbeat, settled)
			s.setRefusal(refusal)
			switch {
			case !roomier:
				hurry = time.Time{}
			case hurry.IsZero():
				hurry = now
			}
			if waits := now.Sub(hurry); roomier && now.After(next) &&
				(waits > 5*s.cfg.Heartbeat || waits > 2*s.cfg.Heartbeat && refusal != "") {
				next = now.Add(s.cfg.Patience)
				s.log.Warn("the disk is nearly full: another member shall lead", "dir", s.cfg.Dir)
				callCtx, cancel := context.WithTimeout(ctx, s.cfg.Patience)
				if err := s.handover(callCtx); err != nil {
					s.log.Warn("no other member leads", "err", err)
				}
				cancel()
			}
		}
		switch word := s.refusalReason(); {
		case word != "" && refusing == "":
			s.log.Error("clients' writes are refused: disks are nearly full", "why", word)
			refusing = word
		case word == "" && refusing != "":
			s.log.Info("clients' writes are taken again")
			refusing = ""
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-s.remeasure:
		}
	}
}

// refuses returns why txn is refused for want of disk space; nil: it is not.
func (s *spaceMonitor) checkWrite(txn *tiers.Txn) error {
	word := s.refusalReason()
	if word == "" {
		return nil
	}
	for i := range txn.Ops {
		if k := txn.Ops[i].Kind; k != tiers.OpDelete && k != tiers.OpCloseSession &&
			k != tiers.OpCheck {
			return fmt.Errorf("%w: %w: %s", tiers.ErrUnavailable, tiers.ErrNoSpace, word)
		}
	}
	return nil
}

// shortOfRoom reports whether this member should not lead if another one can.
func (s *spaceMonitor) lowSpaceWarning() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own.short() {
		return s.own.String()
	}
	return ""
}

// trouble returns what is wrong with this member's disk, in words; empty for nothing.
func (s *spaceMonitor) diskStatus() string {
	if err := s.disk.Trouble(); err != nil {
		return err.Error()
	}
	return s.lowSpaceWarning()
}
