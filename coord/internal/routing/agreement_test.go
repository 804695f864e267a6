package routing

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/clusterconf"
)

func encodedSettings(t *testing.T, revision uint64, tierOfApp string) []byte {
	t.Helper()
	b, err := json.Marshal(testSettings(revision, Route{Prefix: "/app", Tier: tierOfApp}))
	mustSucceed(t, err)
	return b
}

// A restarted member replays the log, and a previous leader's entry can be committed late. Neither
// may bring back a route whose tier no longer has the znodes.
func TestAgreementAdoptsOnlyLaterRevisions(t *testing.T) {
	const stored = 5
	for revision, want := range map[uint64]string{
		stored - 1: TierStrong, stored: TierStrong, stored + 1: TierEventual,
	} {
		configured := testSettings(0, Route{Prefix: "/app", Tier: TierEventual})
		a := newTestAgreement(t, AgreementConfig{
			Explicit: configured, Initial: configured, Stored: encodedSettings(t, stored, TierStrong),
		})
		a.OnCommit(encodedSettings(t, revision, TierEventual))
		mustSucceed(t, a.Err())
		if got := clusterconf.Lookup(a.Current().Routes, "/app").Tier; got != want {
			t.Errorf("tier of /app after revision %d = %s, want %s", revision, got, want)
		}
	}
}

// noCluster is the Cluster of a member whose Raft state is not loaded yet.
type noCluster struct{}

func (noCluster) AnnouncedID() string { return "" }
func (noCluster) HasState() bool      { return false }

func TestNamedRoutesBindOnlyNewMembers(t *testing.T) {
	configured := testSettings(0, Route{Prefix: "/app", Tier: TierEventual})
	named := []Route{{Prefix: "/app", Tier: TierEventual}}
	peer := Offers{[]offer{offerOf("peer", "joined", "5", "/app=strong")}}
	for name, c := range map[string]struct {
		stored []byte
		offers Offers
		starts bool
	}{
		"stored the change":        {encodedSettings(t, 5, TierStrong), Offers{}, true},
		"stopped before a change":  {encodedSettings(t, 1, TierEventual), peer, true},
		"new member":               {nil, peer, false},
		"never had committed ones": {encodedSettings(t, 0, TierEventual), peer, false},
	} {
		cfg := AgreementConfig{
			Explicit: configured, Initial: configured, Stored: c.stored, Cluster: noCluster{},
		}
		err := newTestAgreement(t, cfg).Start(c.offers)
		if _, refused := errors.AsType[*RoutesError](err); !refused {
			t.Errorf("%s: Start with exact routes = %v, want a RoutesError", name, err)
		}
		cfg.Explicit, cfg.Named = Settings{}, named
		err = newTestAgreement(t, cfg).Start(c.offers)
		if _, refused := errors.AsType[*RoutesError](err); refused == c.starts || c.starts && err != nil {
			t.Errorf("%s: Start with named routes = %v, want a start: %v", name, err, c.starts)
		}
	}

	matching := newTestAgreement(t, AgreementConfig{
		Explicit: configured, Initial: configured, Stored: encodedSettings(t, 5, TierEventual),
		Cluster: noCluster{},
	})
	mustSucceed(t, matching.Start(Offers{}))
}

func TestMemberStopsServingIfItCannotApplySettings(t *testing.T) {
	configured := testSettings(0, Route{Prefix: "/app", Tier: TierStrong})
	for name, c := range map[string]struct {
		explicit  Settings
		committed []byte
		applyErr  error
	}{
		"malformed settings":      {committed: []byte("{")},
		"other configured routes": {configured, encodedSettings(t, 1, TierEventual), nil},
		"missing tier":            {Settings{}, encodedSettings(t, 1, "custom"), ErrNoTier},
	} {
		a := newTestAgreement(t, AgreementConfig{Explicit: c.explicit, Initial: configured})
		var failure error
		mustSucceed(t, a.Activate(func(_, now *Settings) error {
			if now.Revision == 1 {
				return c.applyErr
			}
			return nil
		}, func(err error) { failure = err }))
		a.OnCommit(c.committed)
		if failure == nil || !errors.Is(a.Err(), failure) {
			t.Errorf("%s: Err = %v and reported failure = %v, want one error", name, a.Err(), failure)
		}
		a.OnCommit(encodedSettings(t, 2, TierStrong))
		if got := a.Current().Revision; got != 0 {
			t.Errorf("%s: revision = %d after the failure, want 0", name, got)
		}
	}
}

// Running members ignore a previous leader's late entry, but a new member would adopt it.
func TestLeaderReplacesIgnoredSettingsInLog(t *testing.T) {
	for name, outdate := range map[string]func(*Settings){
		"older revision": func(s *Settings) { s.Revision-- },
		"other routes":   func(s *Settings) { s.Routes = s.Routes[:1] },
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(t *testing.T, l *testLeader) {
				mustSucceed(t, l.reopen())
				want, late := l.agreement.Current(), l.agreement.Current()
				outdate(&late)
				mustSucceed(t, l.Commit(&late))
				mustSucceed(t, l.reconcile(t.Context()))
				got, err := decodeSettings(l.raft.Settings())
				if err != nil || got.Revision <= want.Revision || !SameTrees(got.Routes, want.Routes) {
					t.Errorf("settings in the log = %+v, %v, want a later revision of %+v", got, err, want)
				}
			})
		})
	}
}
