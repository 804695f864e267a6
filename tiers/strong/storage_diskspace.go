package strong

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

// spaceMonitor tracks the free disk space of the members and rejects writes before disks fill up.
//
// A full disk would make writes fail at arbitrary points, so each member keeps Config.DiskReserve
// free. All members reject client writes if voters that are below their reserve leave no quorum
// with enough space, or if the leader has less than a quarter of its reserve. Reads, elections,
// deletes, and the resumption and closing of sessions continue. The reclaimer keeps the log from
// causing such a shortage.
//
// Each follower reports its free space in its leader probes, and the response says whether and why
// writes are rejected. A leader that is low on space transfers leadership to a voter that is not.
type spaceMonitor struct {
	*engine
	metrics   *metrics
	reclaimer *reclaimer // set before Raft starts
	free      freespace.Watch
	remeasure notify.Signal // requests an immediate measurement
	// measuring is a lock that keeps an older measurement from replacing a newer one.
	measuring chan struct{}

	mu sync.Mutex
	// own is the measurement that this member reports. It omits a shortage that the reclaimer is
	// about to end. mu guards this and the following fields.
	own       diskSpace
	actual    uint64 // free bytes at the last measurement
	written   uint64 // bytes appended since then
	headroom  uint64 // see reclaimer.headroom
	postponed uint64 // see reclaimer.postponed
	// refusal is the leader's reason for rejecting writes, or empty if writes are accepted.
	refusal string
}

func newSpace(e *engine, m *metrics, holds func() uint64) *spaceMonitor {
	cfg := &e.cfg
	return &spaceMonitor{
		engine: e, metrics: m,
		free: freespace.Watch{
			Space: cfg.Space, Dir: cfg.Dir, Reserve: cfg.DiskReserve, Holds: holds,
		},
		own:       diskSpace{Member: cfg.Name},
		remeasure: notify.NewSignal(),
		measuring: make(chan struct{}, 1),
	}
}

// diskSpace is a member's report of its free disk space.
type diskSpace struct {
	_msgpack struct{} `msgpack:",as_array"`
	Member   string
	Free     uint64 // in bytes
	Reserve  uint64 // in bytes; 0 if Free is unknown
	noInodes bool   // see freespace.Room; not sent to other members
}

func (r diskSpace) of() freespace.Room {
	return freespace.Room{Free: r.Free, Reserve: r.Reserve, NoInodes: r.noInodes}
}

// short reports whether a member's free disk space is below the amount that it must keep free.
func (r diskSpace) short() bool { return r.of().Short() }

func (r diskSpace) String() string { return r.Member + " has " + r.of().String() }

// measure updates the record of this member's free disk space. It first checks that the member's
// files still exist, so that a member without writes also notices their deletion and their return.
func (s *spaceMonitor) measure() error {
	s.measuring <- struct{}{}
	defer func() { <-s.measuring }()

	if err := s.cfg.Files.CheckAll(); err != nil {
		return err
	}
	s.mu.Lock()
	included := s.written // later writes may be missing from the measurement
	s.mu.Unlock()
	free, _, err := s.cfg.Space()
	if err != nil {
		return err
	}
	u := s.reclaimer.usage()
	u.Free = free
	if !s.isPassingShortage(u) {
		if err := s.free.Measure(); err != nil {
			return err
		}
	}
	now := s.free.Now()
	u.Reserve = now.Reserve
	headroom, postponed := s.reclaimer.headroom(u), s.reclaimer.postponed(u)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.own.Free, s.own.Reserve, s.own.noInodes = now.Free, now.Reserve, now.NoInodes
	s.actual, s.headroom, s.postponed = free, headroom, postponed
	s.written -= included
	return nil
}

// isPassingShortage reports whether u shows a new shortage that the reclaimer is about to end.
func (s *spaceMonitor) isPassingShortage(u diskUsage) bool {
	isNew := u.Short() && !s.free.Now().Short()
	return isNew && s.reclaimer.canFree(u)
}

// measured returns the last measurement, even if this member does not report it.
func (s *spaceMonitor) measured() freespace.Room {
	s.mu.Lock()
	defer s.mu.Unlock()
	room := s.own.of()
	room.Free = s.actual
	return room
}

// hasHeadroom reports whether n more bytes leave the next snapshot its space. It is true if free
// space is unknown.
func (s *spaceMonitor) hasHeadroom(n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.own.Reserve == 0 || s.written+uint64(n) <= s.headroom
}

// wrote records that n bytes were appended to the log. It triggers an early measurement of
// free space once an eighth of Config.DiskReserve has been written, so that a burst of writes
// cannot fill the disk unnoticed.
func (s *spaceMonitor) wrote(n int) {
	s.mu.Lock()
	s.written += uint64(n)
	due := s.own.Reserve > 0 && s.written > s.own.Reserve/8
	s.mu.Unlock()
	if due {
		s.remeasure.Set()
	}
}

// report returns this member's free disk space for a leader probe.
func (s *spaceMonitor) report() diskSpace {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.own
	r.Reserve += s.postponed
	return r
}

// setRefusal records the leader's reason for rejecting writes. An empty reason means that writes
// are accepted.
func (s *spaceMonitor) setRefusal(refusal string) {
	s.mu.Lock()
	s.refusal = refusal
	s.mu.Unlock()
}

// refusalReason returns why writes are rejected for lack of disk space, or "" if they are accepted.
// While there is no leader, the previous leader's decision stands.
func (s *spaceMonitor) refusalReason() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refusal
}

// evaluate decides on the leader whether to reject writes for lack of disk space, and returns the
// reason if so. It also reports whether leadership should move, because the leader is low on space
// but a quorum of other voters is not.
//
// The boolean argument is true once this member has led for long enough to have reports from all
// live voters. Until then, the previous leader's decision stands unless the available reports
// contradict it.
func (s *spaceMonitor) evaluate(
	others []string, now time.Time, timeout time.Duration, settled bool,
) (refusal string, roomier bool) {
	probed := collect(&s.view, func(p *peer) (peer, bool) { return *p, !p.probed.IsZero() })
	own := s.report()
	s.mu.Lock()
	defer s.mu.Unlock()

	enough, unheard, need, names := 0, 0, (len(others)+1)/2+1, ""
	short := own.short()
	if short {
		names = "; " + own.String()
	} else {
		enough++
	}
	for _, name := range others {
		p, known := probed[name]
		switch {
		case known && now.Sub(p.probed) < timeout && !p.space.short():
			enough++
		case !known && !settled:
			unheard++
		case known && now.Sub(p.probed) < timeout:
			short = true
			names += "; " + p.space.String()
		case settled:
			names += "; " + name + " is unreachable"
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
		return s.own.String() + "; it is transferring leadership", true
	}
	return fmt.Sprintf(
		"%d of %d voters have enough disk space, but a quorum is %d (%s): free disk space on those members; deletes are still accepted",
		enough, len(others)+1, need, names[2:],
	), roomier
}

// run measures this member's free disk space every heartbeat. On the leader, it also decides
// whether to reject writes or to transfer leadership.
func (s *spaceMonitor) run(ctx context.Context) {
	tick := align.NewTicker(s.cfg.Heartbeat)
	defer tick.Stop()
	var next time.Time  // earliest time for the next leadership transfer
	var hurry time.Time // when a transfer became advisable; zero if it is not
	var refusing string
	for {
		err := s.disk.Do(disk.OfRoom, false, func(*disk.Flight) error { return s.measure() })
		if err != nil {
			s.log.Debug("failed to measure free disk space", "dir", s.cfg.Dir, "err", err)
		}
		if s.reclaimer.crowded() {
			s.reclaimer.wake.Set()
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
				s.log.Warn("disk is nearly full; transferring leadership", "dir", s.cfg.Dir)
				callCtx, cancel := context.WithTimeout(ctx, s.cfg.Patience)
				if err := s.handOver(callCtx, others); err != nil {
					s.log.Warn("leadership transfer failed", "err", err)
				}
				cancel()
			}
		}

		switch word := s.refusalReason(); {
		case word != "" && refusing == "":
			s.log.Error("rejecting client writes: disks are nearly full", "why", word)
			refusing = word
		case word == "" && refusing != "":
			s.log.Info("accepting client writes again: disk space is available")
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

// checkWrite returns ErrNoSpace if writes are being rejected for lack of disk space, unless txn
// only deletes znodes, checks, reads, or resumes or closes a session.
func (s *spaceMonitor) checkWrite(txn *tiers.Txn, t *tree.Tree) error {
	reason := s.refusalReason()
	if reason == "" {
		return nil
	}
	for i := range txn.Ops {
		switch k := txn.Ops[i].Kind; {
		case k == tiers.OpDelete, k == tiers.OpCloseSession, k.IsReadOnly():
		case k == tiers.OpOpenSession && isLive(t, txn.Session):
		default:
			return fmt.Errorf("%w: %w: %s", tiers.ErrUnavailable, tiers.ErrNoSpace, reason)
		}
	}
	return nil
}

func isLive(t *tree.Tree, id tiers.SessionID) bool {
	_, status := t.Session(id)
	return status == tree.SessionLive
}

// lowSpaceWarning describes this member's free space if it is below the reserve, and otherwise
// returns "".
func (s *spaceMonitor) lowSpaceWarning() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own.short() {
		return s.own.String()
	}
	return ""
}

// diskStatus describes this member's disk problem, such as a failed write or low space. It returns
// "" if the disk is healthy.
func (s *spaceMonitor) diskStatus() string {
	if err := s.disk.Trouble(); err != nil {
		return err.Error()
	}
	return s.lowSpaceWarning()
}
