package coord

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// An agent that restarts while all members are down serves cached values from its directory. The
// directory can later be used by a member.
func TestAgentNodeServesDiskCacheWithoutMembers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 1, nil)
		defer c.close()
		cfg := Config{
			Role: Agent, Join: []string{"10.0.0.1:7400"}, Network: c.net.Host("10.0.1.1"), Dir: dir,
		}
		n := openNode(t, cfg)
		ready(t, n)
		for path, value := range map[string]string{"/config/a": "1", "/services/api/one": "2"} {
			if _, err := n.Put(t.Context(), path, []byte(value)); err != nil {
				t.Fatal(err)
			}
			if _, _, err := n.Get(t.Context(), path); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(10 * time.Second)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		c.Kill("m1", 0)
		<-time.After(time.Hour)
		n = openNode(t, cfg)
		began := time.Now()
		for path, want := range map[string]string{"/config/a": "1", "/services/api/one": "2"} {
			v, err := n.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
			if err != nil || string(v.Data) != want || v.Staleness < time.Hour {
				t.Errorf("Read(%s) = %q, staleness %v, %v, want %q, at least 1h stale",
					path, v.Data, v.Staleness, err, want)
			}
		}
		if _, _, err := n.Get(t.Context(), "/locks"); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Get on a strong route = %v, want ErrUnavailable", err)
		}
		if took := time.Since(began); took > 2*agentconn.ContactTimeout {
			t.Errorf("offline reads took %v, want at most %v", took, 2*agentconn.ContactTimeout)
		}
		if err := c.Start("m1"); err != nil {
			t.Fatal(err)
		}
		c.starts.Wait()
		ready(t, n)
		if _, err := n.Put(t.Context(), "/config/a", []byte("3")); err != nil {
			t.Fatal(err)
		}
		v, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/config/a", Want: tiers.WantData})
		if err != nil || string(v.Data) != "3" || v.Staleness > time.Minute {
			t.Errorf("Read after reconnecting = %q, staleness %v, %v, want a fresh 3",
				v.Data, v.Staleness, err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := datadir.Open(dir, "m2"); err != nil {
			t.Errorf("open the agent's directory as a member: %v", err)
		}
	})
}
