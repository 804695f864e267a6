package sessions_test

import (
	"testing"
	"time"
)

// setAway has gossip take a running member for dead, or for alive again.
func (c *cluster) setAway(m *member, away bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if away {
		c.away[m.name] = time.Now()
	} else {
		delete(c.away, m.name)
	}
}

// A member was stopped, or cut off, and a client went on elsewhere. When it is back, it does not take
// the session for ended.
func TestAHostThatWasAwayKnowsOfNoEnd(t *testing.T) {
	stopped := func(t *testing.T, m *member) (back func()) {
		// A holder that hangs stops the ticks, as a stopped process does.
		hang := make(chan struct{})
		l, err := m.Open(t.Context(), 10*time.Second, func(error) { <-hang })
		if err != nil {
			t.Fatal(err)
		}
		m.mustAttach(l)
		return func() { close(hang) }
	}
	cut := func(_ *testing.T, m *member) (back func()) {
		m.strong.setReadOnly(true)
		return func() { m.strong.setReadOnly(false) }
	}
	for name, x := range map[string]struct {
		leave func(*testing.T, *member) (back func())
		away  time.Duration
	}{
		"stopped": {stopped, 8 * time.Second},
		"cut off": {cut, 8 * time.Second}, "cut off for long": {cut, 15 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				home, host, other := c.members[0], c.members[1], c.members[2]
				l, _ := home.open(10 * time.Second)
				host.mustAttach(l)
				back := x.leave(t, host)
				c.setAway(host, true)
				pass(7 * time.Second)
				_, h := other.mustAttach(l)
				for range (x.away - 7*time.Second) / time.Second {
					pass(time.Second)
					other.Touch(l.ID)
				}
				back()
				c.setAway(host, false)
				host.Touch(l.ID) // sent before the client left, and read only now
				for range 15 {
					pass(time.Second)
					other.Touch(l.ID)
				}
				h.want(t, nil)
				other.die()
				home.mustAttach(l)
			})
		})
	}
}

// A client leaves a partitioned member, which keeps the session, and later returns to it. The member
// that served the client in between must not expire its own copy.
func TestSessionSurvivesReturnToPartitionedHost(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		host, other := c.members[0], c.members[1]
		l, _ := host.open(10 * time.Second)
		c.setAway(host, true)
		pass(3 * time.Second)
		away, _ := other.mustAttach(l)
		c.setAway(host, false)
		pass(3 * time.Second)
		other.Detach(away)
		host.mustAttach(l)
		for range 15 {
			pass(time.Second)
			host.Touch(l.ID)
		}
		c.setAway(host, true)
		pass(time.Second)
		other.mustAttach(l)
	})
}
