package routing

import (
	"errors"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/internal/clusterconf"
)

func TestAddToDefaults(t *testing.T) {
	const configs, rest = "/configs=readonly,history=100,history-age=90d", "/locks=strong /services=eventual]"
	for name, c := range map[string]struct {
		routes []Route
		want   string
	}{
		"new prefix": {[]Route{{Prefix: "/jobs", Tier: TierEventual}},
			"[/=strong /config=readonly,history=100,history-age=90d " + configs + " /jobs=eventual " + rest},
		"override keeps the history": {[]Route{{Prefix: "/config", Tier: TierStrong}},
			"[/=strong /config=strong,history=100,history-age=90d " + configs + " " + rest},
		"history disabled": {[]Route{{Prefix: "/config", Tier: TierReadonly, History: -1}},
			"[/=strong /config=readonly " + configs + " " + rest},
		"eventual has no history": {[]Route{{Prefix: "/config", Tier: TierEventual}},
			"[/=strong /config=eventual " + configs + " " + rest},
		"root replaces the defaults": {
			[]Route{{Prefix: "/", Tier: TierStrong}, {Prefix: "/config", Tier: TierReadonly}},
			"[/=strong /config=readonly]"},
	} {
		routes, err := Complete(AddToDefaults(c.routes))
		if got := fmt.Sprint(routes); err != nil || got != c.want {
			t.Errorf("%s: routes = %s, %v, want %s", name, got, err, c.want)
		}
	}
	twice := []Route{{Prefix: "/config", Tier: TierStrong}, {Prefix: "/config", Tier: TierReadonly}}
	if routes, err := Complete(AddToDefaults(twice)); err == nil {
		t.Errorf("routes with a duplicate = %v, want an error", routes)
	}
}

// namedOffer returns the offer of a new member that names one route.
func namedOffer(member, prefix, tier string) offer {
	o := offerOf(member)
	o.Named = []Route{{Prefix: prefix, Tier: tier}}
	o.Runs.Routes, _ = Complete(AddToDefaults(o.Named))
	o.Alone = o.Runs
	return o
}

func TestDecideWithNamedRoutes(t *testing.T) {
	me := namedOffer("m", "/jobs", TierEventual)
	for name, c := range map[string]struct {
		other    offer
		services string // the tier of /services; empty for a refusal
		conflict bool   // the refusal is a DisputeError
	}{
		"founder without routes":       {other: offerOf("a"), services: TierEventual},
		"founder with the same":        {other: namedOffer("a", "/jobs", TierEventual), services: TierEventual},
		"founder with others":          {other: namedOffer("z", "/queue", TierEventual), conflict: true},
		"founder without defaults":     {other: namedOffer("z", "/", TierStrong), conflict: true},
		"founder with exact routes":    {other: offerOf("z", "configured", "/jobs=eventual"), services: TierStrong},
		"founder with other exact":     {other: offerOf("z", "configured", "/jobs=strong"), conflict: true},
		"cluster without the defaults": {other: offerOf("z", "joined", "3", "/jobs=eventual", "/x=eventual"), services: TierStrong},
		"cluster without the route":    {other: offerOf("z", "joined", "3")},
	} {
		s, err := decide(&me, []offer{c.other})
		_, conflict := errors.AsType[*DisputeError](err)
		if (err == nil) != (c.services != "") || conflict != c.conflict {
			t.Errorf("%s: decide = %v, want success: %v, conflict: %v", name, err, c.services != "", c.conflict)
		}
		if err != nil {
			continue
		}
		if got := clusterconf.Lookup(s.Routes, "/services").Tier; got != c.services {
			t.Errorf("%s: tier of /services = %s, want %s", name, got, c.services)
		}
		if got := clusterconf.Lookup(s.Routes, "/jobs").Tier; got != TierEventual {
			t.Errorf("%s: tier of /jobs = %s, want eventual", name, got)
		}
	}
}

func TestFirstCommitIsCheckedAgainstNamedRoutes(t *testing.T) {
	for tier, refused := range map[string]bool{TierStrong: true, TierEventual: false} {
		a := newTestAgreement(t, AgreementConfig{
			Named: []Route{{Prefix: "/app", Tier: TierEventual}}, Initial: testSettings(0),
		})
		a.OnCommit(encodedSettings(t, 1, tier))
		if err := a.Err(); (err != nil) != refused {
			t.Errorf("Err after a commit of /app=%s = %v, want a refusal: %v", tier, err, refused)
		}
	}
}

func TestAssumedRoutesYieldToExplicitAndCommittedOnes(t *testing.T) {
	explicit := testSettings(0, Route{Prefix: "/app", Tier: TierStrong})
	for name, c := range map[string]struct {
		cfg  AgreementConfig
		want string
	}{
		"initial":   {AgreementConfig{Initial: testSettings(0)}, "[/=strong /app=eventual]"},
		"explicit":  {AgreementConfig{Explicit: explicit, Initial: explicit}, "[/=strong /app=strong]"},
		"committed": {AgreementConfig{Stored: encodedSettings(t, 1, TierStrong)}, "[/=strong /app=strong]"},
	} {
		a := newTestAgreement(t, c.cfg)
		mustSucceed(t, a.AssumeRoutes([]Route{{Prefix: "/app", Tier: TierEventual}}))
		if got := fmt.Sprint(a.Current().Routes); got != c.want {
			t.Errorf("%s: routes = %s, want %s", name, got, c.want)
		}
	}
}
