package routing

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/strongops"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

func TestMoveCarriesPrefixesInOneDirection(t *testing.T) {
	for _, c := range []struct{ from, to, wantPrefixes, wantErr string }{
		{"/=strong", "/=strong /a=eventual", "/a", ""},
		{"/=strong /a=readonly", "/=strong /a=eventual", "/a", ""},
		{"/=strong", "/=strong /a=eventual /a/locks=strong", "/a", ""},
		{"/=strong /a/b=eventual", "/=strong /a=eventual", "/a", ""},
		{"/=strong /a/b=readonly", "/=strong /a=eventual", "/a /a/b", ""},
		{"/=strong /b=eventual", "/=strong /a=eventual", "/a", "/b changes from the eventual"},
		{"/=strong", "/=strong /a=eventual /b=custom", "/a", "/b changes from the strong"},
		{"/=strong", "/=eventual", "/", "the root cannot move"},
		{"/=strong /a=eventual", "/=strong", "/a", ""},
		{"/=strong /a=eventual", "/=strong /a=eventual /a/b=readonly", "/a/b", ""},
		{"/=eventual", "/=strong", "/", "the root cannot move"},
	} {
		desc := c.from + " to " + c.to
		m := newMove(routesOf(c.from), routesOf(c.to))
		if got := strings.Join(m.prefixes(), " "); got != c.wantPrefixes {
			t.Errorf("%s: prefixes = %q, want %q", desc, got, c.wantPrefixes)
		}
		checkRejection(t, desc, m.draft().Move.refusal(), c.wantErr)
	}
}

func TestMoveRejectsLocksQueuesAndOversizedZnodes(t *testing.T) {
	exists := func(path string) bool { return path == "/a/semaphore-__lock__" }
	for _, c := range []struct {
		path             string
		size             int
		ephemeral, mount bool
		want             string
	}{
		{path: "/a", mount: true},
		{path: "/a", mount: true, ephemeral: true, want: "is ephemeral"},
		{path: "/a/big", size: maxMoveBytes, want: "does not fit"},
		{path: "/a/instance-0000000001", ephemeral: true},
		{path: "/a/lock-1", ephemeral: true},
		{path: "/a/block-0000000001", ephemeral: true},
		{path: "/a/lock-0000000001"},
		{path: "/a/lock-0000000001", ephemeral: true, want: "is a lock"},
		{path: "/a/_c_1-latch-0000000001", ephemeral: true, want: "is a lock"},
		{path: "/a/1__rlock__0000000001", ephemeral: true, want: "is a lock"},
		{path: "/a/semaphore/holder", ephemeral: true, want: "is a lock"},
		{path: "/a/queue-0000000001", ephemeral: true},
		{path: "/a/queue-0000000001", want: "is an item of a queue"},
		{path: "/a/entries/entry-100-0000000001", want: "is an item of a queue"},
	} {
		z := eventual.Imported{Path: c.path, Data: make([]byte, c.size), ACL: tiers.OpenACL}
		if c.ephemeral {
			z.Stat.EphemeralOwner = 1
		}
		got := obstacleOf(&z, c.mount, exists)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("obstacleOf(%s, ephemeral: %v) = %q, want %q", c.path, c.ephemeral, got, c.want)
		}
	}
}

func TestMovePlanSumsClientTrafficAndReportsIncompleteStatistics(t *testing.T) {
	use := func(client string, requests, last int64) strongops.Use {
		return strongops.Use{Client: client, Requests: requests, Last: time.Unix(last, 0)}
	}
	var p MovePlan
	p.addTraffic("a", &strongops.Report{
		Uses: []strongops.Use{use("y", 1, 20), use("x", 2, 10)}, Covers: strongops.Window,
	})
	p.addTraffic("b", &strongops.Report{
		Uses: []strongops.Use{use("y", 4, 30)}, Covers: time.Minute, Truncated: true,
	})
	p.addTraffic("c", nil)
	p.mergeClients()
	if want := []strongops.Use{use("x", 2, 10), use("y", 5, 30)}; !slices.Equal(p.Clients, want) {
		t.Errorf("clients = %v, want %v", p.Clients, want)
	}
	want := []string{
		"member b has recorded only the last 1m0s", "member b had too many clients to record",
		"member c keeps no traffic statistics",
	}
	if !slices.Equal(p.Gaps, want) {
		t.Errorf("gaps = %q, want %q", p.Gaps, want)
	}
}

func TestMoveNamesTheRulesThatItDisables(t *testing.T) {
	rules := []string{"/b", "/ab", "/a/locks/x", "/a/b", "/a", "/"}
	for _, c := range []struct{ from, to, want string }{
		{"/=strong", "/=strong /a=eventual", "/ /a /a/b /a/locks/x"},
		{"/=strong", "/=strong /a=eventual /a/locks=strong", "/ /a /a/b"},
		{"/=strong", "/=strong /ab/c=eventual", "/ /ab"},
		{"/=strong /a/b=eventual", "/=strong /a=eventual", "/ /a /a/locks/x"},
		{"/=strong /a=eventual", "/=strong", ""},
	} {
		got := newMove(routesOf(c.from), routesOf(c.to)).disabledRules(rules)
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s to %s: disabled rules = %v, want %q", c.from, c.to, got, c.want)
		}
	}
}
