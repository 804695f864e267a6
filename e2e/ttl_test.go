//go:build integration || long

package e2e

import (
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// createTTL creates a TTL znode, and returns the earliest time at which it may expire.
func (c *client) createTTL(t *testing.T, path string, ttl time.Duration) time.Time {
	t.Helper()
	deadline := time.Now().Add(ttl)
	if _, err := c.CreateTTL(path, nil, zk.FlagTTL, openACL, ttl); err != nil {
		t.Fatal(err)
	}
	return deadline
}

// The bound of two seconds is tested on fake time. This test allows for a busy machine, and shows
// that the default flags do not select the interval of containers.
func TestTTLZnodeExpiresPromptlyWithDefaultSettings(t *testing.T) {
	t.Parallel()
	c := connect(t, 10*time.Second, startOne(t))
	deadline := c.createTTL(t, "/ttl", 2*time.Second)
	until(t, "the TTL znode is deleted", c.checkExists("/ttl", false))
	late := time.Since(deadline)
	t.Logf("deleted %v after its TTL", late)
	if late < 0 || late > 20*time.Second {
		t.Errorf("the znode was deleted %v after its TTL, want 0 to 20s", late)
	}
}

// The leader is stopped with all other members, so it sees no request fail. When it resumes, its
// timers fire before any client can reach it.
func TestTTLZnodeSurvivesPauseOfAllMembers(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	const ttl = 3 * time.Second
	members := startCluster(t)
	c := connect(t, 30*time.Second, members...)
	c.createTTL(t, "/ttl", ttl)
	for _, m := range members {
		m.pause(t)
	}
	<-time.After(2 * ttl)
	resumed := time.Now()
	for _, m := range members {
		m.resume(t)
	}
	<-time.After(20 * time.Second)
	until(t, "the TTL znode is deleted", c.checkExists("/ttl", false))
	if pause := time.Since(resumed); pause < 29*time.Second {
		t.Errorf("the znode was deleted %v after the outage, want 30s", pause)
	}
}
