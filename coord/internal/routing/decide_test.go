package routing

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
)

// offerOf builds an offer from words: "joined" marks a cluster member, a digit is the revision, and
// the others are routes. Routes after "configured" are set explicitly.
func offerOf(member string, words ...string) offer {
	o := offer{Member: member}
	var runs, configured []Route
	explicit := false
	for _, w := range words {
		prefix, tier, isRoute := strings.Cut(w, "=")
		switch {
		case w == "joined":
			o.Joined = true
		case w == "configured":
			explicit = true
		case !isRoute:
			o.Runs.Revision = uint64(w[0] - '0')
		case explicit:
			configured = append(configured, Route{Prefix: prefix, Tier: tier})
		default:
			runs = append(runs, Route{Prefix: prefix, Tier: tier})
		}
	}
	if len(configured) > 0 {
		o.Told.Routes, _ = Complete(configured)
		if runs == nil {
			runs = configured
		}
	}
	o.Runs.Routes, _ = Complete(runs)
	o.Runs.setTimeouts(timeouts{2 * time.Second, 4 * time.Second, 40 * time.Second})
	o.Alone = o.Runs
	return o
}

func TestDecideSelectsClusterRoutesOrReportsConflict(t *testing.T) {
	for name, c := range map[string]struct {
		me     offer
		others []offer
		locks  string // the expected tier of /locks/x
		fails  string
	}{
		"single member with defaults": {me: offerOf("a"), locks: TierStrong},
		"single member with configured routes": {me: offerOf("a", "configured", "/locks=eventual"),
			locks: TierEventual},
		"adopts a peer's configured routes": {me: offerOf("b"),
			others: []offer{offerOf("a", "configured", "/locks=eventual")}, locks: TierEventual},
		"adopts the cluster's routes": {me: offerOf("b"),
			others: []offer{offerOf("a", "joined", "2", "/locks=readonly")}, locks: TierReadonly},
		"only the read mode differs": {me: offerOf("b", "configured", "/locks=strong"),
			others: []offer{offerOf("a", "joined", "2", "/locks=readonly")}, locks: TierReadonly},
		"highest revision wins": {me: offerOf("b", "joined", "1", "/locks=strong"),
			others: []offer{offerOf("a", "joined", "3", "/locks=readonly"),
				offerOf("c", "joined", "2")},
			locks: TierReadonly},
		"joined member ignores a new member": {me: offerOf("a", "joined"),
			others: []offer{offerOf("b", "configured", "/locks=eventual")}, locks: TierStrong},
		"committed routes override uncommitted ones": {me: offerOf("b", "joined"),
			others: []offer{offerOf("a", "joined", "1", "/locks=eventual")}, locks: TierEventual},
		"conflict with committed routes": {me: offerOf("b", "configured", "/locks=eventual",
			"/services=eventual"), others: []offer{offerOf("a", "joined", "1")},
			fails: "/locks is eventual for this member and strong in its cluster, as member a says"},
		"conflict with uncommitted routes": {me: offerOf("b", "configured", "/locks=eventual"),
			others: []offer{offerOf("a", "joined")}, fails: "/locks is eventual for this member"},
		"conflict with the data directory": {me: offerOf("b",
			"joined", "1", "/=strong", "configured",
			"/locks=eventual"), fails: "according to its data directory"},
		"conflict between joined members": {me: offerOf("b", "joined", "/x=eventual"),
			others: []offer{offerOf("a",
				"joined")}, fails: "/x is eventual for this member and strong in its cluster, as member a says"},
		"conflict between new members": {me: offerOf("c"),
			others: []offer{offerOf("a", "configured", "/locks=eventual"),
				offerOf("b", "configured", "/=strong")},
			fails: "/locks is eventual for member a and strong for member b"},
	} {
		s, err := decide(&c.me, c.others)
		switch {
		case c.fails != "":
			if err == nil || !strings.Contains(err.Error(), c.fails) {
				t.Errorf("%s: decide = %v, want an error with %q", name, err, c.fails)
			}
		case err != nil:
			t.Errorf("%s: decide: %v", name, err)
		case clusterconf.Lookup(s.Routes, "/locks/x").Tier != c.locks:
			t.Errorf("%s: routes = %v, want /locks/x on the %s tier", name, s.Routes, c.locks)
		}
	}
	me := offerOf("c")
	_, err := decide(&me,
		[]offer{offerOf("a", "configured", "/x=eventual"), offerOf("b", "configured", "/=strong")})
	if conflict := (*DisputeError)(nil); !errors.As(err, &conflict) ||
		conflict.Members != [2]string{"a", "b"} {
		t.Errorf("decide = %v, want a DisputeError between a and b", err)
	}
}

// All members of a bootstrap reach the same decision.
func TestAllMembersDecideSameSettings(t *testing.T) {
	all := []offer{offerOf("a"), offerOf("b", "configured", "/x=readonly"),
		offerOf("c", "configured", "/x=strong")}
	all[2].Told.setTimeouts(timeouts{time.Second, time.Second, time.Minute})
	for i := range all {
		s, err := decide(&all[i], append(append([]offer{}, all[:i]...), all[i+1:]...))
		if err != nil || clusterconf.Lookup(s.Routes, "/x").Tier != TierReadonly || s.Tick != time.Second {
			t.Errorf("decide at %s = %+v, %v, want /x readonly and a tick of 1s",
				all[i].Member, s, err)
		}
	}
}

func TestDifferencesListsPrefixesWithConflictingRoutes(t *testing.T) {
	a, _ := Complete([]Route{{Prefix: "/a", Tier: TierEventual},
		{Prefix: "/a/b", Tier: TierStrong}, {Prefix: "/r", Tier: TierReadonly}})
	b, _ := Complete([]Route{{Prefix: "/a/b/c", Tier: TierEventual},
		{Prefix: "/ab", Tier: TierStrong}})
	var got []string
	for _, d := range differences(a, b, sameTree) {
		got = append(got, d.prefix+" "+d.a.Tier+" "+d.b.Tier)
	}
	if s := strings.Join(got, "; "); s != "/a eventual strong; /a/b/c strong eventual" {
		t.Errorf("differences = %q, want /a and /a/b/c", s)
	}
	if ds := differences(a, b, sameReads); len(ds) != 3 {
		t.Errorf("differences in read modes = %v, want 3", ds)
	}
	if ds := differences(a, a, sameReads); ds != nil {
		t.Errorf("differences(a, a) = %v, want none", ds)
	}
}

func FuzzDecodeSettings(f *testing.F) {
	s := offerOf("a", "2").Runs
	b, err := s.MarshalJSON()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(`{"routes":[{"prefix":"/","tier":"strong"}],"tick":"2s","later":{}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodeSettings(b)
		if err != nil {
			return
		}
		b, err = s.MarshalJSON()
		if err != nil {
			t.Fatal(err)
		}
		if again, err := decodeSettings(b); err != nil ||
			len(differences(again.Routes, s.Routes, sameReads)) > 0 ||
			again.timeouts() != s.timeouts() {
			t.Errorf("decodeSettings after a round trip = %v, want %v (error %v)", again, s, err)
		}
	})
}
