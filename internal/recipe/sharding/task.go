package sharding

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// A member reports a missed deadline for a while after the assignment has ended, so that the
	// coordinator avoids it: for the length of the timeout after a load, and for stallPenalty times
	// as long after a primary's start, because each further attempt makes a shard unavailable.
	stallPenalty = 10
	// maxPenaltyDoublings limits the growth of that time over consecutive rounds of failures.
	maxPenaltyDoublings = 5
	// These limit the errors in a registration.
	maxErrors      = 32
	maxErrorLength = 256
)

// taskKey identifies the loading of a shard (Secondary), or the start of its primary (Primary).
type taskKey struct {
	shard int
	role  Role
}

// Task tracks the readiness of one assignment across the retries of its callback. Its methods are
// safe for concurrent use.
//
// A callback that fails after it has called ready is unstable. From then on, ready stops the
// deadline and withdraws the failure only once it has lasted for the length of the deadline.
type Task struct {
	ID    string // the member's registration
	Shard int

	member *Member
	key    taskKey

	// Member.mu guards the fields below.
	timer   *time.Timer   // nil unless the deadline is running
	missed  chan struct{} // likewise
	overdue bool          // the deadline passed while the current attempt was ready
	brief   bool          // the latest attempt that was ready failed before it had proved stable
	readyAt time.Time     // zero unless the current attempt is ready
	sustain *time.Timer   // fires when it has been ready for long enough
}

// Start begins an attempt, and starts the deadline unless it is running. The channel is closed if
// the deadline is missed; the next call then starts a new one.
func (t *Task) Start() (missed <-chan struct{}) {
	m := t.member
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.timer == nil {
		c := make(chan struct{})
		t.missed, t.timer = c, time.AfterFunc(m.cfg.Self.Prepare, func() { t.expire(c) })
	}
	return t.missed
}

func (t *Task) expire(c chan struct{}) {
	if t.change(func(f *failures) bool {
		if t.missed != c {
			return false
		}
		t.stopTimer()
		if t.overdue = !t.readyAt.IsZero(); t.overdue {
			return false
		}
		f.miss(t.key)
		t.member.missedLoad = t.member.missedLoad || t.key.role == Secondary
		close(c)
		return true
	}) {
		t.member.cfg.Logger.Warn("shard was not ready in time", "shard", t.Shard, "role", t.key.role,
			"timeout", t.member.cfg.Self.Prepare)
	}
}

// Ready stops the deadline and withdraws the task's failure, unless the task is unstable.
func (t *Task) Ready() {
	t.change(func(f *failures) bool {
		if t.readyAt.IsZero() {
			now := time.Now()
			t.readyAt, t.sustain = now, time.AfterFunc(t.member.cfg.Self.Prepare, func() { t.confirm(now) })
		}
		if f.unstable(t.key) {
			return false
		}
		t.stopTimer()
		return f.remove(t.key)
	})
}

// confirm is called when the attempt that became ready at the given time has proved stable.
func (t *Task) confirm(readyAt time.Time) {
	t.change(func(f *failures) bool {
		if !t.readyAt.Equal(readyAt) {
			return false
		}
		t.stopTimer()
		t.overdue = false
		return f.clear(t.key)
	})
}

// finish ends an attempt. If it has failed, err is published, and the deadline keeps running.
func (t *Task) finish(err error) {
	t.change(func(f *failures) bool {
		relapsed := err != nil && !t.readyAt.IsZero()
		if relapsed {
			t.brief = time.Since(t.readyAt) < t.member.cfg.Self.Prepare
			f.entry(t.key).unstable = true
			if t.overdue {
				f.miss(t.key)
			}
		}
		t.stopSustain()
		return relapsed
	})
	if err != nil {
		t.publish(err)
	}
}

// publish reports an error without ending the attempt.
func (t *Task) publish(err error) {
	if t.change(func(f *failures) bool { return f.setError(t.key, err) }) {
		t.member.cfg.Logger.Warn("shard callback failed; retrying", "shard", t.Shard,
			"role", t.key.role, "error", err)
	}
}

// end must be called when the assignment has ended and its callback has returned. A task that was
// only briefly ready, and has not recovered, then counts as a miss. Otherwise, the coordinator
// could keep trying the member with other shards, and no deadline would ever pass.
func (t *Task) end() {
	t.change(func(f *failures) bool {
		now := time.Now()
		missed := t.brief && f.unstable(t.key) &&
			(t.readyAt.IsZero() || now.Sub(t.readyAt) < stableTime)
		if missed {
			f.miss(t.key)
		}
		t.stopTimer()
		t.stopSustain()
		return f.release(t.key, now, t.member.cfg.Self.Prepare) || missed
	})
}

// change calls f with Member.mu held, and updates the registration if f reports a change.
func (t *Task) change(f func(*failures) bool) (changed bool) {
	m := t.member
	m.mu.Lock()
	defer m.mu.Unlock()
	if changed = f(&m.failures); changed {
		m.wake.Set()
	}
	return changed
}

func (t *Task) stopTimer() {
	if t.timer != nil {
		t.timer.Stop()
	}
	t.timer, t.missed = nil, nil
}

func (t *Task) stopSustain() {
	if t.sustain != nil {
		t.sustain.Stop()
	}
	t.sustain, t.readyAt, t.overdue = nil, time.Time{}, false
}

// failures holds a member's recent failures.
type failures struct {
	byTask map[taskKey]*failure
	missed map[Role]int // the number of entries with a missed deadline
	rounds map[Role]int // consecutive rounds of missed deadlines
}

type failure struct {
	message  string
	missed   bool
	unstable bool      // see Task
	until    time.Time // when it expires; zero while the assignment lasts
}

func newFailures() failures {
	return failures{make(map[taskKey]*failure), make(map[Role]int), make(map[Role]int)}
}

func (f *failures) entry(key taskKey) *failure {
	if f.byTask[key] == nil {
		f.byTask[key] = &failure{}
	}
	f.byTask[key].until = time.Time{}
	return f.byTask[key]
}

func (f *failures) unstable(key taskKey) bool {
	return f.byTask[key] != nil && f.byTask[key].unstable
}

func (f *failures) setError(key taskKey, err error) (changed bool) {
	e, text := f.entry(key), err.Error()
	text = strings.ToValidUTF8(text[:min(len(text), maxErrorLength)], "")
	changed, e.message = e.message != text, text
	return changed
}

func (f *failures) miss(key taskKey) {
	e := f.entry(key)
	e.message = cmp.Or(e.message, "ready was not called within the PrepareTimeout")
	if !e.missed {
		e.missed = true
		f.missed[key.role]++
		if f.missed[key.role] == 1 {
			f.rounds[key.role]++
		}
	}
}

func (f *failures) remove(key taskKey) (changed bool) {
	e := f.byTask[key]
	if e != nil && e.missed {
		f.missed[key.role]--
	}
	delete(f.byTask, key)
	return e != nil
}

func (f *failures) clear(key taskKey) (changed bool) {
	changed = f.remove(key)
	if f.missed[key.role] == 0 {
		f.rounds[key.role] = 0
	}
	return changed
}

// release starts the time after which a task's failure expires.
func (f *failures) release(key taskKey, now time.Time, timeout time.Duration) (changed bool) {
	e := f.byTask[key]
	if e == nil || !e.until.IsZero() {
		return false
	}
	if e.missed {
		timeout <<= min(f.rounds[key.role]-1, maxPenaltyDoublings)
		if key.role == Primary {
			timeout *= stallPenalty
		}
	}
	e.until = now.Add(timeout)
	return true
}

// report adds the failures to r, and discards expired ones. It returns the earliest expiry, or zero
// if none is set.
func (f *failures) report(r *report, now time.Time) (next time.Time) {
	for _, key := range slices.SortedFunc(maps.Keys(f.byTask), func(a, b taskKey) int {
		return cmp.Or(cmp.Compare(a.shard, b.shard), cmp.Compare(a.role, b.role))
	}) {
		e := f.byTask[key]
		if !e.until.IsZero() && !e.until.After(now) {
			f.remove(key)
			continue
		}
		if !e.until.IsZero() && (next.IsZero() || e.until.Before(next)) {
			next = e.until
		}
		if e.missed && key.role == Primary {
			r.Stalled = append(r.Stalled, key.shard)
		} else if e.missed {
			r.Unloadable = append(r.Unloadable, key.shard)
		}
		if e.unstable && key.role == Primary {
			r.UnstablePrimaries = append(r.UnstablePrimaries, key.shard)
		} else if e.unstable {
			r.UnstableCopies = append(r.UnstableCopies, key.shard)
		}
		if len(r.Errors) < maxErrors {
			r.Errors = append(r.Errors, ShardError{key.shard, key.role, e.message})
		}
	}
	return next
}
