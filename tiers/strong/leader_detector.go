package strong

import (
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// detector decides whether the leader that this member follows has failed. It takes no action;
// elections acts on its result.
//
// Writes pause until a failed leader is replaced, so detection must be fast. A short fixed timeout,
// however, would depose healthy leaders on slow networks. The detector therefore acts immediately
// on proof of a failure, and adapts its timeout for mere silence. A wrong result can cause an
// election, but cannot affect safety. docs/internals/timeouts.md describes the whole replacement.
//
// The member probes the leader every Heartbeat/4 and whenever the connection to it breaks. The
// leader has failed if it replies that it is not the leader, if it refuses connections (its process
// has exited), or if it has not replied within an adaptive timeout. The timeout is the larger of
// 1.5 times Heartbeat and 4 times the longest round trip of the last 30 seconds, capped at
// MaxHeartbeat. Time during which this process was paused does not count, because it could not
// receive replies. If no leader is known, the detector reports a failure after a third of the
// timeout.
//
// The monitored leader is thus in one of these states:
//
//   - Alive: lastAck is within the timeout.
//   - Silent: lastAck is older than the timeout.
//   - Proven failed: a probe has set failureReason.
//
// Neither failure is final, because a newly confirmed probe makes the leader alive again. All
// evidence belongs to one leader and term: a change of either restarts the timeout, and late
// replies to earlier probes are ignored. The caller supplies the time and sends the probes.
//
// Probes cause most wake-ups of an idle cluster, so the detector rests while the log is idle and
// the leader responds promptly: it skips every second tick. The bounds on the detection stay the
// same. With the defaults, a leader that confirms the probe at 0 ms and then hangs misses the probe
// at 100 ms. The tick at 200 ms ends the rest, and the one at 350 ms reports the failure. That is
// 250 to 350 ms after the leader hung, as without the rest.
type detector struct {
	interval   time.Duration // time between two ticks, unless the detector rests
	minTimeout time.Duration // lower limit of the adaptive timeout
	maxTimeout time.Duration
	mu         sync.Mutex
	monitored  epoch // the monitored leader; mu guards this and all following fields
	// lastAck is when the leader was last known to be alive: the send time of the last probe that
	// it confirmed. It starts as the time at which monitoring of this leader began.
	lastAck       time.Time
	lastReply     time.Time // when that confirmation arrived
	resumedAt     time.Time // when this process last resumed after a pause
	failureReason string    // why the last probe proves a failure, or ""
	latestLeader  string    // the latest known leader
	inFlight      int       // number of its probes that await a reply
	lastTick      time.Time // time of the last tick
	ackedPromptly bool      // the leader promptly confirmed the probe of the tick before that one
	resting       bool      // the next tick is due after two intervals
	rtts          window.Max
	minRTT        window.Min
	lastRTT       time.Duration
}

const reasonSteppedDown = "leader has stepped down"

// maxProbesInFlight limits the number of leader probes that await a reply.
const maxProbesInFlight = 64

func newDetector(heartbeat, high time.Duration, now time.Time) *detector {
	return &detector{
		interval: heartbeat / 4, minTimeout: heartbeat * 3 / 2, maxTimeout: high,
		lastAck: now, lastTick: now,
	}
}

// tick advances the failure detector's clock and sets the leader to monitor. It must be called at
// least once per period that schedule returns. If it returns true, the caller must probe the leader
// and pass the result to recordProbe.
func (d *detector) tick(e epoch, now time.Time) (probe bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ackedPromptly = e == d.monitored && e.leader != "" && d.failureReason == "" &&
		!d.lastAck.Before(d.lastTick) && d.lastRTT < d.interval
	if paused := now.Sub(d.lastTick) - d.period(); paused > d.interval {
		d.lastAck, d.resumedAt = d.lastAck.Add(paused), now
	}
	if d.resting && d.ackedPromptly && now.Sub(d.lastAck) > d.interval*3/2 {
		// The leader might have confirmed the skipped probe too. Half an interval moves the timeout
		// past one more tick, regardless of the jitter of the ticks.
		d.lastAck = d.lastAck.Add(d.interval / 2)
	}
	d.lastTick = now
	if e != d.monitored {
		// Probes that the previous leader will never answer must not count against the next one.
		if e.leader != "" && e.leader != d.latestLeader {
			d.latestLeader, d.inFlight = e.leader, 0
		}
		d.monitored, d.lastAck, d.failureReason = e, now, ""
	}
	if e.leader == "" || d.inFlight >= maxProbesInFlight {
		return false
	}
	d.inFlight++
	return true
}

// schedule returns the period of the ticks from now on. The detector rests only if idle is set.
func (d *detector) schedule(idle bool) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.resting = idle && d.ackedPromptly
	return d.period()
}

// period returns the time between two ticks. The caller must hold d.mu.
func (d *detector) period() time.Duration {
	if d.resting {
		return 2 * d.interval
	}
	return d.interval
}

// recordProbe updates the failure detector with the result of a probe of the leader. The leader has
// failed if it refused the connection or replied that it no longer leads. Other errors are
// inconclusive and are ignored, as are probes of a previous leader.
func (d *detector) recordProbe(e, current epoch, sent, now time.Time, leads, dead bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e.leader == d.latestLeader {
		d.inFlight = max(d.inFlight-1, 0)
	}
	if e != d.monitored || e != current { // the leader can change between ticks
		return // ignore the round trip too: the old leader may have been stalled
	}
	if err == nil && !d.spansLongPause(sent, now) {
		d.lastRTT = now.Sub(sent)
		d.rtts.Observe(d.lastRTT, now)
		d.minRTT.Observe(d.lastRTT, window.MinLength, now)
	}
	switch {
	case dead:
		d.failureReason = "leader refuses connections"
	case err == nil && !leads:
		d.failureReason = reasonSteppedDown
	case err == nil:
		d.failureReason, d.lastReply = "", now
		if sent.After(d.lastAck) {
			d.lastAck = sent
		}
	}
}

// spansLongPause reports whether a round trip exceeds the longest timeout, and this process was late
// during it. Such a round trip does not predict the next ones. A shorter one counts even if the
// process was late, because a process at its CPU limit always is, and the timeout must adapt to
// that. The caller must hold d.mu.
func (d *detector) spansLongPause(sent, now time.Time) bool {
	late := !sent.After(d.resumedAt) || now.Sub(d.lastTick) > 2*d.interval
	return late && now.Sub(sent) > d.maxTimeout
}

// repliedSince reports whether a leader has confirmed a probe after the given time.
func (d *detector) repliedSince(t time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lastReply.After(t)
}

// lastLeader returns the latest known leader, even if this member has forgotten it since.
func (d *detector) lastLeader() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.latestLeader
}

// roundTrips returns the duration of the latest probe, and the minimum of the recent ones.
func (d *detector) roundTrips() (latest, minimum time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lastRTT, d.minRTT.Get()
}

// leaderFailed reports whether the leader is considered failed, with a reason for the log. A
// leader in current that no tick has seen yet has not failed: the evidence is about its
// predecessor, or about the time without a leader.
func (d *detector) leaderFailed(current epoch, now time.Time) (failed bool, why string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	silence := now.Sub(d.lastAck)
	switch {
	case current.hasNewLeaderSince(d.monitored):
		return false, ""
	case d.monitored.leader == "":
		return silence > d.timeout()/3, "there is no leader"
	case d.failureReason != "":
		return true, d.failureReason
	case silence > d.timeout():
		return true, fmt.Sprint("leader has not responded for ", silence.Round(time.Millisecond))
	}
	return false, ""
}

// timeout returns how long the leader may be unresponsive. The caller must hold d.mu.
func (d *detector) timeout() time.Duration {
	return min(max(d.minTimeout, 4*d.maxRTT()), d.maxTimeout)
}

func (d *detector) maxRTT() time.Duration { return d.rtts.Get(d.lastTick) }

// timings returns the current leader timeout and the longest round trip of the last 30 seconds.
func (d *detector) timings() (bound, rtt time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.timeout(), d.maxRTT()
}
