package sessions_test

import (
	"testing"
	"time"
)

// setAway makes gossip report a running member as dead, or as alive again.
func (c *cluster) setAway(m *member, away bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if away {
		c.away[m.name] = time.Now()
	} else {
		delete(c.away, m.name)
	}
}

// A client fails over while its host is paused or partitioned. The host must not expire the session
// when it returns.
func TestReturningHostDoesNotExpireMovedSession(t *testing.T) {
	pause := func(t *testing.T, m *member) (restore func()) {
		// A blocked disconnect callback stops the manager's ticks, which simulates a paused
		// process.
		hang := make(chan struct{})
		l, err := m.Open(t.Context(), 10*time.Second, func(error) { <-hang })
		if err != nil {
			t.Fatal(err)
		}
		m.mustAttach(l)
		return func() { close(hang) }
	}
	partition := func(_ *testing.T, m *member) (restore func()) {
		m.strong.setReadOnly(true)
		return func() { m.strong.setReadOnly(false) }
	}
	for name, x := range map[string]struct {
		leave func(*testing.T, *member) (restore func())
		away  time.Duration
	}{
		"paused":               {pause, 8 * time.Second},
		"partitioned":          {partition, 8 * time.Second},
		"partitioned for long": {partition, 15 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *cluster) {
				home, host, other := c.members[0], c.members[1], c.members[2]
				l, _ := home.open(10 * time.Second)
				host.mustAttach(l)
				restore := x.leave(t, host)
				c.setAway(host, true)
				advance(7 * time.Second)
				_, h := other.mustAttach(l)
				for range (x.away - 7*time.Second) / time.Second {
					advance(time.Second)
					other.Touch(l.ID)
				}
				restore()
				c.setAway(host, false)
				host.Touch(l.ID) // a heartbeat that was queued before the client left
				for range 15 {
					advance(time.Second)
					other.Touch(l.ID)
				}
				h.expectDisconnect(t, nil)
				other.crash()
				home.mustAttach(l)
			})
		})
	}
}

// A client leaves a partitioned member, which keeps the session, and later returns to it. The member
// that served the client in between must not expire its own copy.
func TestSessionSurvivesReturnToPartitionedHost(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		host, other := c.members[0], c.members[1]
		l, _ := host.open(10 * time.Second)
		c.setAway(host, true)
		advance(3 * time.Second)
		away, _ := other.mustAttach(l)
		c.setAway(host, false)
		advance(3 * time.Second)
		other.Detach(away)
		host.mustAttach(l)
		for range 15 {
			advance(time.Second)
			host.Touch(l.ID)
		}
		c.setAway(host, true)
		advance(time.Second)
		other.mustAttach(l)
	})
}
