package membership

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers/strong"
)

// checkError verifies that err contains want, or is nil if want is empty.
func checkError(t *testing.T, desc string, err error, want string) {
	t.Helper()
	switch {
	case want == "" && err != nil:
		t.Errorf("%s: error = %v, want none", desc, err)
	case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
		t.Errorf("%s: error = %v, want one that contains %q", desc, err, want)
	}
}

// emptyVoter returns the greeting of a member that has no state and supports feature level 3.
func emptyVoter(name string) Greeting {
	return Greeting{Name: name, Fresh: true, release: Release{Newest: 3}}
}

func TestBootstrapRequiresEmptyMemberAtEveryJoinAddress(t *testing.T) {
	for _, c := range []struct {
		desc    string
		third   *Greeting // nil if it does not respond
		wantErr string
	}{
		{"all are empty", new(emptyVoter("c")), ""},
		{"only a majority responds", nil, "c:1 is unreachable"},
		{"one has state", &Greeting{Name: "c"}, "c at c:1 already belongs"},
		{"one is joining", &Greeting{Name: "c", Fresh: true, Cluster: "x"}, "already belongs"},
	} {
		greetings := map[string]Greeting{"a:1": emptyVoter("a"), "b:1": emptyVoter("b")}
		if c.third != nil {
			greetings["c:1"] = *c.third
		}
		checkError(t, c.desc, checkAllEmpty([]string{"a:1", "b:1", "c:1"}, greetings), c.wantErr)
	}
}

func TestBootstrapChoosesInitialVotersOrReportsWhyItCannot(t *testing.T) {
	a, c, d, e := emptyVoter("a"), emptyVoter("c"), emptyVoter("d"), emptyVoter("e")
	objecting := Greeting{Name: "e", Fresh: true, objection: "cluster x exists"}
	older := Greeting{Name: "d", Fresh: true, release: Release{Newest: 1}}
	for _, tc := range []struct {
		desc      string
		peers     []Greeting // of the local member b, which expects three voters
		objection error      // of the local member
		want      string
		wantLevel strong.Level
		wantErr   string
	}{
		{desc: "all are present", peers: []Greeting{d, c}, want: "bcd", wantLevel: 3},
		{desc: "surplus voters are left out", peers: []Greeting{e, d, c}, want: "bcd", wantLevel: 3},
		{desc: "one is older", peers: []Greeting{c, older}, want: "bcd", wantLevel: 1},
		{desc: "one is missing", peers: []Greeting{c}, wantErr: "2 of 3 voters"},
		{desc: "one responds twice", peers: []Greeting{c, c}, wantErr: "2 of 3 voters"},
		{desc: "alias of the local member", peers: []Greeting{c, emptyVoter("b")}, wantErr: "2 of 3"},
		{desc: "another sorts first", peers: []Greeting{c, a}, wantErr: "waiting for member a"},
		{desc: "a surplus voter objects", peers: []Greeting{c, d, objecting},
			wantErr: "e refuses to bootstrap: cluster x exists"},
		{desc: "the local member objects", peers: []Greeting{c, d},
			objection: errors.New("still checking"), wantErr: "still checking"},
		{desc: "a surplus voter has state", peers: []Greeting{c, d, {Name: "e"}},
			wantErr: "e already belongs to a cluster"},
	} {
		f := founding{voters: []strong.Server{{Name: "b"}}, level: 3, objection: tc.objection}
		var err error
		for _, x := range tc.peers {
			err = errors.Join(err, f.add(x.Name+":1", &x))
		}
		var voters []strong.Server
		if err == nil {
			voters, err = f.choose(3)
		}
		checkError(t, tc.desc, err, tc.wantErr)
		got := ""
		for _, v := range voters {
			got += v.Name
		}
		if got != tc.want || err == nil && f.level != tc.wantLevel {
			t.Errorf("%s: voters = %q at level %d, want %q at level %d",
				tc.desc, got, f.level, tc.want, tc.wantLevel)
		}
	}
}

// Before it bootstraps, a member waits for an existing cluster to contact it. That is unnecessary
// on a port that the kernel has just chosen.
func TestOnlyPortZeroSkipsDiscoveryDelay(t *testing.T) {
	for bind, want := range map[string]time.Duration{
		"127.0.0.1:0": 0, ":0": 0, "127.0.0.1:7000": time.Second, "malformed": time.Second,
	} {
		if got := DiscoveryDelay(bind, time.Second); got != want {
			t.Errorf("DiscoveryDelay(%q, 1s) = %v, want %v", bind, got, want)
		}
	}
}
