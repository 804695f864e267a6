//go:build integration || long

package coordtest_test

import (
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

func TestClusterRunsOnRealTime(t *testing.T) {
	t.Parallel()
	c := seeded.NewCluster(t, 3)
	a := c.AddAgent()
	must(data.Put(t.Context(), c.Agent(a), "/x", []byte("1")))
	leader := c.Leader()
	c.Crash(leader)
	c.Crash(a)
	if v, _, err := c.Node(c.Leader()).Get(t.Context(), "/x"); err != nil || string(v) != "1" {
		t.Errorf("Get after a crash of the leader = %q, %v, want 1", v, err)
	}
}
