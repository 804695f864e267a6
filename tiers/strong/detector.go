package strong

import (
	"fmt"
	"sync"
	"time"
)

// detector tells whether the leader that this member follows is gone. It only judges: see elections
// for what follows from it.
//
// The leader is asked, every Heartbeat/4 and when the connection to it breaks, whether it leads. It
// is gone when it says no, when its address refuses connections (its process has ended), and when
// it has been silent for longer than a bound that adapts: 3/2 of Heartbeat, or 4 times the longest
// round trip of the last half minute, at most MaxHeartbeat. Time in which this process did not run
// does not count: it could not hear. A member without a leader finds it gone after a third of the
// bound.
type detector struct {
	interval   time.Duration // between two ticks
	minTimeout time.Duration // the bounds of the bound
	maxTimeout time.Duration
	mu         sync.Mutex
	watched    epoch // guarded by mu, as all below
	// When the last question was sent that was answered with a yes, or the watch began.
	lastAck   time.Time
	resumedAt time.Time // when this process last went on after a pause
	// Since when there is no leader, through all terms without one; zero: there is one.
	leaderlessSince time.Time
	reason          string           // why the leader is gone before its silence says so; "" for not
	inFlight        int              // questions without an answer
	lastTick        time.Time        // the last tick
	rtts            [2]time.Duration // the longest of this quarter minute and of the one before
	windowStart     time.Time        // when rtts[0] began
}

const rttWindow = 15 * time.Second

// maxOpen is how many questions may wait for an answer.
const maxProbesInFlight = 64

func newDetector(heartbeat, high time.Duration, now time.Time) *detector {
	return &detector{
		interval: heartbeat / 4, minTimeout: heartbeat * 3 / 2, maxTimeout: high, lastAck: now, lastTick: now,
		windowStart: now,
	}
}

// tick is called at least every d.every, with the leader that this member follows. ask: the caller
// asks the leader once more.
func (d *detector) tick(e epoch, now time.Time) (ask bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if deaf := now.Sub(d.lastTick) - d.interval; deaf > d.interval {
		d.lastAck, d.resumedAt = d.lastAck.Add(deaf), now
	}
	d.lastTick = now
	if e != d.watched {
		switch {
		case e.leader != "":
			d.leaderlessSince = time.Time{}
		case d.watched.leader != "" || d.leaderlessSince.IsZero():
			d.leaderlessSince = now
		}
		d.watched, d.lastAck, d.reason = e, now, ""
	}
	if now.Sub(d.windowStart) > rttWindow {
		d.rtts, d.windowStart = [2]time.Duration{0, d.rtts[0]}, now
	}
	if e.leader == "" || d.inFlight >= maxProbesInFlight {
		return false
	}
	d.inFlight++
	return true
}

// answered notes how a question about e, sent at that time, ended; current is what this member
// follows by now. dead: the leader's address refused the connection. An err that is not dead says
// nothing.
func (d *detector) recordProbe(e, current epoch, sent, now time.Time, leads, dead bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inFlight--
	if e != d.watched || e != current { // the latter changes between two ticks
		return // also its round trip says nothing: it may have hung until now
	}
	// Else this process was paused meanwhile.
	if err == nil && sent.After(d.resumedAt) && now.Sub(d.lastTick) <= 2*d.interval {
		d.rtts[0] = max(d.rtts[0], now.Sub(sent))
	}
	switch {
	case dead:
		d.reason = "refuses connections"
	case err == nil && !leads:
		d.reason = "says that it does not lead"
	case err == nil:
		d.reason = ""
		if sent.After(d.lastAck) {
			d.lastAck = sent
		}
	}
}

// gone reports whether the leader is gone, and why, in words for the log.
func (d *detector) leaderFailed(now time.Time) (gone bool, why string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	silence := now.Sub(d.lastAck)
	switch {
	case d.watched.leader == "":
		return silence > d.timeout()/3, "there is no leader"
	case d.reason != "":
		return true, d.reason
	default:
		why = fmt.Sprint("has been silent for ", silence.Round(time.Millisecond))
		return silence > d.timeout(), why
	}
}

// bound is for callers that hold mu.
func (d *detector) timeout() time.Duration { return min(max(d.minTimeout, 4*d.maxRTT()), d.maxTimeout) }

func (d *detector) maxRTT() time.Duration { return max(d.rtts[0], d.rtts[1]) }

// leaderless returns for how long this member has known no leader; 0: it knows one.
func (d *detector) leaderless(now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.watched.leader != "" || d.leaderlessSince.IsZero() {
		return 0
	}
	return now.Sub(d.leaderlessSince)
}

// measures returns the bound on silence, and the longest round trip of the last half minute.
func (d *detector) timings() (bound, rtt time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.timeout(), d.maxRTT()
}
