package routing

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// offerOf builds an offer from words: "joined" marks a cluster member, a digit is the revision, and
// the others are routes. Routes after "told" are explicit.
func offerOf(member string, words ...string) offer {
	o := offer{Member: member}
	var runs, told []Route
	heard := false
	for _, w := range words {
		prefix, tier, isRoute := strings.Cut(w, "=")
		switch {
		case w == "joined":
			o.Joined = true
		case w == "told":
			heard = true
		case !isRoute:
			o.Runs.Revision = uint64(w[0] - '0')
		case heard:
			told = append(told, Route{Prefix: prefix, Tier: tier})
		default:
			runs = append(runs, Route{Prefix: prefix, Tier: tier})
		}
	}
	if len(told) > 0 {
		o.Told.Routes, _ = Complete(told)
		if runs == nil {
			runs = told
		}
	}
	o.Runs.Routes, _ = Complete(runs)
	o.Runs.setTimeouts(timeouts{2 * time.Second, 4 * time.Second, 40 * time.Second})
	o.Alone = o.Runs
	return o
}

func TestDecide(t *testing.T) {
	for name, c := range map[string]struct {
		me     offer
		others []offer
		locks  string // the tier of /locks/x in what is decided
		fails  string
	}{
		"alone, told nothing": {me: offerOf("a"), locks: TierStrong},
		"alone, told": {me: offerOf("a", "told", "/locks=eventual"),
			locks: TierEventual},
		"takes what another was told": {me: offerOf("b"),
			others: []offer{offerOf("a", "told", "/locks=eventual")}, locks: TierEventual},
		"to adopt them": {me: offerOf("b"),
			others: []offer{offerOf("a", "joined", "2", "/locks=readonly")}, locks: TierReadonly},
		"only the reading differs": {me: offerOf("b", "told", "/locks=strong"),
			others: []offer{offerOf("a", "joined", "2", "/locks=readonly")}, locks: TierReadonly},
		"the latest counts": {me: offerOf("b", "joined", "1", "/locks=strong"),
			others: []offer{offerOf("a", "joined", "3", "/locks=readonly"),
				offerOf("c", "joined", "2")},
			locks: TierReadonly},
		"a new one tells others nothing": {me: offerOf("a", "joined"),
			others: []offer{offerOf("b", "told", "/locks=eventual")}, locks: TierStrong},
		"a decision counts more than use": {me: offerOf("b", "joined"),
			others: []offer{offerOf("a", "joined", "1", "/locks=eventual")}, locks: TierEventual},
		"other znodes than the cluster's": {me: offerOf("b", "told", "/locks=eventual",
			"/services=eventual"), others: []offer{offerOf("a", "joined", "1")},
			fails: "/locks is eventual for this member and strong in its cluster, as member a says"},
		"other znodes than an old cluster": {me: offerOf("b", "told", "/locks=eventual"),
			others: []offer{offerOf("a", "joined")}, fails: "/locks is eventual for this member"},
		"other znodes than before": {me: offerOf("b", "joined", "1", "/=strong", "told",
			"/locks=eventual"), fails: "according to its data directory"},
		"members of an old cluster": {me: offerOf("b", "joined", "/x=eventual"),
			others: []offer{offerOf("a", "joined")}, fails: "/x is eventual for this member and strong in its cluster, as member a says"},
		"new members that differ": {me: offerOf("c"),
			others: []offer{offerOf("a", "told", "/locks=eventual"),
				offerOf("b", "told", "/=strong")},
			fails: "/locks is eventual for member a and strong for member b"},
	} {
		s, err := decide(&c.me, c.others)
		switch {
		case c.fails != "":
			if err == nil || !strings.Contains(err.Error(), c.fails) {
				t.Errorf("%s: %v, want %q", name, err, c.fails)
			}
		case err != nil:
			t.Errorf("%s: %v", name, err)
		case Lookup(s.Routes, "/locks/x").Tier != c.locks:
			t.Errorf("%s: %v", name, s.Routes)
		}
	}
	me := offerOf("c")
	_, err := decide(&me,
		[]offer{offerOf("a", "told", "/x=eventual"), offerOf("b", "told", "/=strong")})
	if dispute := (*ConflictError)(nil); !errors.As(err, &dispute) ||
		dispute.Members != [2]string{"a", "b"} {
		t.Errorf("%v", err)
	}
}

// All members of a bootstrap reach the same decision.
func TestDecideIsTheSameForAll(t *testing.T) {
	all := []offer{offerOf("a"), offerOf("b", "told", "/x=readonly"),
		offerOf("c", "told", "/x=strong")}
	all[2].Told.setTimeouts(timeouts{time.Second, time.Second, time.Minute})
	for i := range all {
		s, err := decide(&all[i], append(append([]offer{}, all[:i]...), all[i+1:]...))
		if err != nil || Lookup(s.Routes, "/x").Tier != TierReadonly || s.Tick != time.Second {
			t.Errorf("%s: %+v, %v", all[i].Member, s, err)
		}
	}
}

func TestDifferences(t *testing.T) {
	a, _ := Complete([]Route{{Prefix: "/a", Tier: TierEventual},
		{Prefix: "/a/b", Tier: TierStrong}, {Prefix: "/r", Tier: TierReadonly}})
	b, _ := Complete([]Route{{Prefix: "/a/b/c", Tier: TierEventual},
		{Prefix: "/ab", Tier: TierStrong}})
	var got []string
	for _, d := range differences(a, b, sameTree) {
		got = append(got, d.prefix+" "+d.a.Tier+" "+d.b.Tier)
	}
	if s := strings.Join(got, "; "); s != "/a eventual strong; /a/b/c strong eventual" {
		t.Error(s)
	}
	if ds := differences(a, b, sameReads); len(ds) != 3 {
		t.Errorf("%v", ds)
	}
	if ds := differences(a, a, sameReads); ds != nil {
		t.Errorf("with itself: %v", ds)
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
			t.Errorf("%v %v %v", again, s, err)
		}
	})
}
