package mirror

import (
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// progressDelay is how long a lagging subtree may catch up by itself before the cache requests
	// a progress report, unless a read misses it. A subtree that has changed needs none.
	progressDelay = 25 * time.Millisecond
	// progressPause is the pause after each requested report. It limits an agent to 200 reports per
	// second.
	progressPause = 5 * time.Millisecond
	// maxFutileReports is how many reports the misses of a subtree may request without a hit in
	// between. A client that writes before every read would otherwise only add load to its member.
	maxFutileReports = 4
)

// positionMiss is a read that went to the member because a subtree had not reached a zxid.
type positionMiss struct {
	copy *Copy
	zxid tiers.Zxid
}

// reportPositionMiss notifies trackProgress that a read needs c to reach zxid. It does not block,
// and drops the miss if another one is waiting, because the next read repeats it.
//
// A zxid that only an event has shown is ignored. A report would not raise zxidNow to it, and one
// event can reach thousands of agents. The response to the read brings the position instead.
func (c *Copy) reportPositionMiss(zxid tiers.Zxid) {
	if c.reportDue.Load() || c.futileReports.Load() >= maxFutileReports || zxid > c.m.up.Zxid() {
		return
	}
	select {
	case c.m.misses <- positionMiss{c, zxid}:
	default:
	}
}

// trackProgress keeps the cached subtrees at the positions that sessions have seen. It runs until
// Close, and is idle unless responses or events arrive. It requests reports in two cases:
//
//   - A subtree that a read has missed is refreshed immediately.
//   - A round refreshes all lagging subtrees after progressDelay, even if nothing reads them,
//     because it is too late for that once the members have failed.
//
// Each request costs one progressPause. A round sends its requests together and pauses afterwards.
// One miss may follow each of those pauses, so that neither case starves the other.
func (t *Tier) trackProgress() {
	m := t.mirror
	for refreshMissedUntil(m, m.lagging) && refreshMissedUntil(m, time.After(progressDelay)) {
		select {
		case <-m.lagging: // this round covers the signals that arrived during the delay
		default:
		}

		for range t.refreshLagging() {
			if retry.Sleep(m.ctx, progressPause) != nil {
				return
			}
			select {
			case missed := <-m.misses:
				m.refreshMissed(missed)
			default:
			}
		}
	}
}

// refreshMissedUntil handles misses until it receives from done. It returns false if m is closed.
func refreshMissedUntil[T any](m *Mirror, done <-chan T) bool {
	for {
		select {
		case missed := <-m.misses:
			m.refreshMissed(missed)
		case <-done:
			return true
		case <-m.ctx.Done():
			return false
		}
	}
}

// refreshMissed requests a progress report and pauses, unless the subtree has caught up.
func (m *Mirror) refreshMissed(missed positionMiss) {
	c := missed.copy
	c.skipUnchanged()
	c.mu.RLock()
	lags := c.zxidNow() < missed.zxid
	c.mu.RUnlock()

	if lags {
		c.futileReports.Add(1)
		c.requestProgress()
		_ = retry.Sleep(m.ctx, progressPause) // the caller detects Close
	}
}

// refreshLagging requests progress reports for the subtrees that some session could not read, and
// returns their number.
func (t *Tier) refreshLagging() (requests int) {
	zxid, other := t.marks.highest()
	confirmed := zxid <= t.up.Zxid()
	for _, c := range t.mirror.allCopies() {
		if c.path == serviceSettingsPath && !c.used.Load() {
			continue // cached only for an outage, in which no reader needs their position
		}
		c.skipUnchanged()
		c.mu.RLock()
		needsZxid := c.replicated && c.zxidNow() < zxid
		lags := len(c.barriers) > 0 || needsZxid && c.progress.Zxid < zxid ||
			!c.replicated && !c.hasReached(other)
		c.mu.RUnlock()
		if lags {
			c.requestProgress()
			requests++
		}
		if needsZxid && !confirmed && t.up.online() {
			// Only an event has shown the zxid, and zxidNow needs a response.
			t.up.Follow(t.mirror.ctx, tiers.Query{Path: c.path, Want: tiers.WantNothing}, nil)
			confirmed = true
		}
	}
	return requests
}
