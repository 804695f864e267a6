package strong

import (
	"fmt"
	"sync"
	"time"
)

// detector decides whether the leader that this member follows has failed. It takes no action;
// elections acts on its result.
//
// The member probes the leader every Heartbeat/4 and whenever the connection to it breaks. The
// leader has failed if it replies that it is not the leader, if it refuses connections (its process
// has exited), or if it has not replied within an adaptive timeout. The timeout is the larger of
// 1.5 times Heartbeat and 4 times the longest round trip of the last 30 seconds, capped at
// MaxHeartbeat. Time during which this process was paused does not count, because it could not
// receive replies. If no leader is known, the detector reports a failure after a third of the
// timeout.
//
// While the cluster is idle and the leader responds promptly, the detector rests: it ticks only
// once per Heartbeat, and Raft's heartbeats cover the time between two probes (see rest).
type detector struct {
	interval   time.Duration // time between two ticks
	minTimeout time.Duration // lower limit of the adaptive timeout
	maxTimeout time.Duration
	mu         sync.Mutex
	watched    epoch // the monitored leader; mu guards this and all following fields
	// lastAck is when the leader was last known to be alive: the send time of the last probe that
	// it confirmed, or Raft's last contact while probes were paused. It starts as the time at which
	// monitoring of this leader began.
	lastAck   time.Time
	resumedAt time.Time // when this process last resumed after a pause
	// leaderlessSince is when this member lost its last leader, however many terms have passed
	// since. It is zero while a leader is known.
	leaderlessSince time.Time
	reason          string           // why the last probe proves a failure, or ""
	inFlight        int              // number of probes awaiting a reply
	lastTick        time.Time        // time of the last tick
	rtts            [2]time.Duration // longest round trip in the current and previous window
	windowStart     time.Time        // start of the window of rtts[0]
	prompt          bool             // the leader confirmed the last probe within one interval
	restUntil       time.Time        // when probing resumes; zero if it is not paused
}

const rttWindow = 15 * time.Second

// maxProbesInFlight limits the number of leader probes that await a reply.
const maxProbesInFlight = 64

func newDetector(heartbeat, high time.Duration, now time.Time) *detector {
	return &detector{
		interval: heartbeat / 4, minTimeout: heartbeat * 3 / 2, maxTimeout: high,
		lastAck: now, lastTick: now,
		windowStart: now,
	}
}

// tick advances the failure detector's clock and sets the leader to monitor. It must be called at
// least once per d.interval, except while rest has paused probing. If it returns true, the caller
// must probe the leader and pass the result to recordProbe.
func (d *detector) tick(e epoch, now time.Time) (probe bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	due := d.lastTick.Add(d.interval)
	if d.restUntil.After(due) {
		due = d.restUntil
	}
	if paused := now.Sub(due); paused > d.interval {
		d.lastAck, d.resumedAt = d.lastAck.Add(paused), now
	}
	d.lastTick = now
	if e != d.watched {
		switch {
		case e.leader != "":
			d.leaderlessSince = time.Time{}
		case d.watched.leader != "" || d.leaderlessSince.IsZero():
			d.leaderlessSince = now
		}
		d.watched, d.lastAck, d.reason, d.prompt = e, now, "", false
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

// recordProbe updates the failure detector with the result of a probe of the leader. The leader has
// failed if it refused the connection or replied that it no longer leads. Other errors are
// inconclusive and are ignored, as are probes of a previous leader.
func (d *detector) recordProbe(e, current epoch, sent, now time.Time, leads, dead bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inFlight--
	if e != d.watched || e != current { // the leader can change between ticks
		return // ignore the round trip too: the old leader may have been stalled
	}
	d.prompt = err == nil && leads && now.Sub(sent) <= d.interval
	// Record the round trip only if this process was not suspended during it. While ticks are
	// infrequent, a suspension cannot be detected, so a long round trip only restores frequent
	// probing.
	if err == nil && sent.After(d.resumedAt) && now.Sub(d.lastTick) <= 2*d.interval {
		d.rtts[0] = max(d.rtts[0], now.Sub(sent))
	}
	switch {
	case dead:
		d.reason = "leader refuses connections"
	case err == nil && !leads:
		d.reason = "leader has stepped down"
	case err == nil:
		d.reason = ""
		if sent.After(d.lastAck) {
			d.lastAck = sent
		}
	}
}

// rest reports whether the failure detector may skip probing for the given duration, which saves
// CPU in an idle cluster. The duration must not exceed 4 probe intervals, and 0 resumes normal
// probing. rest must be called after a tick and its probe, with the time at which Raft last heard
// from the leader.
//
// Probing is paused only if the leader was heard within the last interval. The pause therefore ends
// at least one interval before the timeout, and cannot delay the detection of a failure.
func (d *detector) rest(contact, now time.Time, pause time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	healthy := d.prompt && d.inFlight <= 1 // only the probe of this tick may be unanswered
	// Count Raft's heartbeats as signs of life only while probing is paused. Unlike probes, they do
	// not show that the leader can hear this member.
	if healthy && !d.restUntil.IsZero() && contact.After(d.lastAck) {
		d.lastAck = contact
	}
	d.restUntil = time.Time{}
	if pause == 0 || !healthy || now.Sub(d.lastAck) > d.interval {
		return false
	}
	d.restUntil = now.Add(pause)
	return true
}

// leaderFailed reports whether the leader is considered failed, with a reason for the log. A
// leader in current that no tick has seen yet has not failed: the evidence is about its
// predecessor, or about the time without a leader.
func (d *detector) leaderFailed(current epoch, now time.Time) (failed bool, why string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	silence := now.Sub(d.lastAck)
	switch {
	case current.hasNewLeaderSince(d.watched):
		return false, ""
	case d.watched.leader == "":
		return silence > d.timeout()/3, "there is no leader"
	case d.reason != "":
		return true, d.reason
	default:
		why = fmt.Sprint("leader has not responded for ", silence.Round(time.Millisecond))
		return silence > d.timeout(), why
	}
}

// timeout returns how long the leader may be unresponsive. The caller must hold d.mu.
func (d *detector) timeout() time.Duration {
	return min(max(d.minTimeout, 4*d.maxRTT()), d.maxTimeout)
}

func (d *detector) maxRTT() time.Duration { return max(d.rtts[0], d.rtts[1]) }

// leaderless returns how long this member has had no leader, or 0 if it has one.
func (d *detector) leaderless(now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.watched.leader != "" || d.leaderlessSince.IsZero() {
		return 0
	}
	return now.Sub(d.leaderlessSince)
}

// timings returns the current leader timeout and the longest round trip of the last 30 seconds.
func (d *detector) timings() (bound, rtt time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.timeout(), d.maxRTT()
}
