package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

func TestStatusWithoutQuorumListsUnavailableRoutes(t *testing.T) {
	status := admin.Status{Member: "one", Role: "voter", Ready: true, ReadOnly: true,
		Routes: []coord.Route{{Prefix: "/", Tier: "strong"},
			{Prefix: "/services", Tier: "eventual"}},
		EventualKept: []coord.Kept{{Member: "two", Znodes: 12, Since: time.Now()},
			{Member: "three", Znodes: 3}},
		Writes: coord.WritesStatus{Waiting: 62},
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var response any = status
		if r.URL.Path == "/v1/members" {
			response = []admin.MemberStatus{}
		}
		if err := json.NewEncoder(w).Encode(response); err != nil {
			t.Error(err)
		}
	}))
	defer s.Close()
	code, stdout, stderr := runStrata("status", "--admin", s.URL)
	for _, want := range []string{"no majority: / unavailable; /services available\n",
		"kept      12 ephemeral znodes of two, unreachable since 2",
		"kept      3 ephemeral znodes of three",
		"waiting   62 writes"} {
		if code != int(cli.ExitUnhealthy) || !strings.Contains(stdout, want) {
			t.Errorf("status lacks %q or is not unhealthy: exit %d, %s%s",
				want, code, stdout, stderr)
		}
	}
}
