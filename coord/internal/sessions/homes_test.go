package sessions_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// The home would report the session as ended once it has pruned its record of the move.
func TestMovedSessionOutlivesItsHomesRecord(t *testing.T) {
	for name, prepare := range map[string]func(*member, tiers.SessionID){
		"local": func(*member, tiers.SessionID) {},
		"registration is pending": func(m *member, id tiers.SessionID) {
			m.strong.hold()
			m.mustCreate(id, "/services/a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				home, host := c.members[0], c.members[1]
				l, _ := home.open(maxTimeout)
				host.mustAttach(l)
				prepare(host, l.ID)
				host.keepAlive(l)
				advance(10 * time.Second)
				host.crash()
				home.mustAttach(l)
			})
		})
	}
}

// A host that is merely slow could keep serving a second copy of the session.
func TestAttachWaitsOnlyForLastHost(t *testing.T) {
	for name, x := range map[string]struct {
		silent    int
		lastStops bool
		want      error
	}{
		"last host is silent":    {silent: 2, want: tiers.ErrUnavailable},
		"other member is silent": {silent: 3, lastStops: true},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 5, func(t *testing.T, c *cluster) {
				l, _ := c.members[0].open(10 * time.Second)
				for _, m := range c.members[1:3] {
					m.mustAttach(l)
					synctest.Wait() // a request that is still in flight could take the session back
				}
				if x.lastStops {
					c.members[2].stop()
				}
				c.net.Cut("10.0.0.5", c.members[x.silent].ip())
				_, _, err := c.members[4].attach(l)
				wantErr(t, err, x.want)
			})
		})
	}
}
