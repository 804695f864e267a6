package httpapi

import (
	"encoding/json"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// expectLocks checks the paths that /v1/locks lists, and returns its note.
func expectLocks(t *testing.T, f ContenderFinder, want ...string) (note string) {
	t.Helper()
	l := newLocalLocks()
	l.Start(f)
	w := httptest.NewRecorder()
	l.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/locks", nil))
	var list api.LockList
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil {
		t.Fatalf("GET /v1/locks = %d %s, want a list", w.Code, w.Body)
	}
	var got []string
	for _, x := range list.Locks {
		got = append(got, x.Path)
	}
	if !slices.Equal(got, want) {
		t.Errorf("listed locks = %q, want %q", got, want)
	}
	return list.Note
}

func TestLocksOnReadonlyRoutesAreListed(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Routes = []coord.Route{{Prefix: "/locks/any", Tier: coord.TierReadonly},
				{Prefix: "/locks/recent", Tier: coord.TierReadonly, MaxStaleness: 3 * time.Second}}
		}))
		agent := c.Agent(c.AddAgent())
		all := []string{"/locks/any/a", "/locks/recent/a", "/locks/strong"}
		for _, path := range all {
			if _, err := lock.New(c.Node(0), path).Acquire(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		expectLocks(t, AgentContenders(agent.Tier()), all...)
		if note := expectLocks(t, MemberContenders(c.Node(1)), all...); note != "" {
			t.Errorf("note = %q, want none", note)
		}
		c.Isolate(1)
		time.Sleep(4 * time.Second)
		if expectLocks(t, MemberContenders(c.Node(1)), all[0], all[2]) == "" {
			t.Error("the list omits a stale route without a note")
		}
	})
}

func TestRestartedMemberWithoutQuorumDoesNotReportNoLocks(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		if _, err := lock.New(c.Agent(c.AddAgent()), "/locks/job").Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			c.Crash(i)
		}
		c.Restart(0)
		time.Sleep(time.Second)
		if found, err := MemberContenders(c.Node(0)).at(t.Context(), ""); err == nil {
			t.Errorf("contenders = %q, want an error until the member has caught up", found.paths)
		}
		c.Restart(1)
		time.Sleep(3 * time.Second)
		expectLocks(t, MemberContenders(c.Node(0)), "/locks/job")
	})
}
