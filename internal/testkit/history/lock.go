package history

import (
	"cmp"
	"fmt"
	"slices"
)

// grant records the interval during which a client holds a lock.
type grant struct {
	lock, client string
	token        int64
	shared       bool
	weight, of   int // the acquired weight, and the semaphore's total capacity
	from, until  stamp
	rec          *Recorder
}

func (g *grant) exclusive() bool { return !g.shared && g.of == 1 }

func (g *grant) String() string {
	return fmt.Sprintf("%s holds %s with token %d [until %v]", g.client, g.lock, g.token,
		g.until.at)
}

// Grant records that client holds a lock from now on, with a fencing token. Call the returned
// function when the client stops acting as the holder: when its context has ended, or before it
// releases the lock.
func (r *Recorder) Grant(lock, client string, token int64) (over func()) {
	return r.grant(&grant{lock: lock, client: client, token: token, weight: 1, of: 1})
}

// GrantShared is like Grant for a read lock, which several clients may hold at the same time.
func (r *Recorder) GrantShared(lock, client string, token int64) (over func()) {
	return r.grant(&grant{lock: lock, client: client, token: token, shared: true, weight: 1, of: 1})
}

// GrantPart is like [Recorder.Grant] for a semaphore: it records that the client holds weight units
// out of the given capacity.
func (r *Recorder) GrantPart(lock, client string, token int64, weight, capacity int) (over func()) {
	return r.grant(&grant{lock: lock, client: client, token: token, weight: weight, of: capacity})
}

func (r *Recorder) grant(g *grant) func() {
	r.mu.Lock()
	defer r.mu.Unlock()
	g.from, g.until, g.rec = r.now(), stamp{seq: never}, r
	r.grants = append(r.grants, g)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if g.until.seq == never {
			g.until = r.now()
		}
	}
}

// checkLocks verifies mutual exclusion, allowing for read locks and semaphore capacity. It also
// verifies that fencing tokens are unique, and that the token of an exclusive grant is higher than
// all earlier tokens and lower than all later ones.
func (h *history) checkLocks() error {
	byLock := make(map[string][]*grant)
	for _, g := range h.grants {
		byLock[g.lock] = append(byLock[g.lock], g)
	}
	for lock, gs := range byLock {
		tokens := make(map[int64]*grant)
		// To check that fencing tokens increase, track the lock acquisition with the highest token
		// so far, and the last exclusive acquisition.
		var highest, exclusive *grant
		for i, g := range gs {
			if other := tokens[g.token]; other != nil {
				return h.violation("token reuse", g.from, nil,
					"lock %s: %s and %s have the same fencing token %d", lock,
					other.client, g.client, g.token)
			}
			tokens[g.token] = g
			// The tokens of shared grants may be in any order among themselves, but must be ordered
			// relative to exclusive grants.
			before := exclusive
			if g.exclusive() {
				before = highest
			}
			if before != nil && before.token > g.token {
				return h.violation("token order", g.from, nil,
					"lock %s: %s received fencing token %d after %s had received %d",
					lock, g.client, g.token, before.client,
					before.token)
			}
			if highest == nil || g.token > highest.token {
				highest = g
			}
			if g.exclusive() {
				exclusive = g
			}
			sum := g.weight
			for _, other := range gs[:i] {
				if other.until.seq < g.from.seq || g.shared && other.shared {
					continue
				}
				sum += other.weight
				if sum > g.of {
					return h.violation("mutual exclusion", g.from, nil,
						"lock %s is held by both %s (token %d) and %s (token %d)", lock, g.client,
						g.token, other.client, other.token)
				}
			}
		}
	}
	return nil
}

func byCall(a, b *Op) int { return cmp.Compare(a.called.seq, b.called.seq) }

func sortByCall(ops []*Op) { slices.SortFunc(ops, byCall) }
