package routing

import (
	"context"
	"encoding/json"
	"log/slog"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
)

// storedMember is the Cluster of a member that has state.
type storedMember struct{}

func (storedMember) AnnouncedID() string { return "cluster" }
func (storedMember) HasState() bool      { return true }

// directCaller delivers each offer to one peer.
type directCaller struct {
	Caller
	peer *Agreement
}

func (c directCaller) Call(ctx context.Context, _ byte, _ string, body []byte) ([]byte, error) {
	return c.peer.HandleOffer(ctx, nil, body)
}

// restartedAgreement returns the Agreement of a member whose directory has the given EvenVoters.
func restartedAgreement(t *testing.T, name string, expect int, stored *bool) *Agreement {
	t.Helper()
	s := Settings{
		Routes: clusterconf.Defaults(), Tick: time.Second, MinSessionTimeout: time.Second,
		MaxSessionTimeout: time.Minute,
	}
	saved := s
	saved.Revision, saved.EvenVoters = 1, stored
	encoded, err := json.Marshal(saved)
	if err != nil {
		t.Fatal(err)
	}
	a, err := NewAgreement(AgreementConfig{
		Name: name, Initial: s, Stored: encoded, Established: true, BootstrapExpect: expect,
		Cluster: storedMember{}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestEvenVotersIsLearnedFromPeerUntilClusterHasValue(t *testing.T) {
	for name, c := range map[string]struct {
		stored     *bool
		peerExpect int
		want       bool
	}{
		"even peer":            {nil, 4, true},
		"odd peer":             {nil, 3, false},
		"peer without a value": {nil, 0, false},
		"stored odd value":     {new(false), 4, false},
		"stored even value":    {new(true), 3, true},
	} {
		for _, peerStarts := range []bool{false, true} {
			member := restartedAgreement(t, "member", 1, c.stored)
			peer := restartedAgreement(t, "peer", c.peerExpect, nil)
			starting, running := member, peer
			if peerStarts {
				starting, running = peer, member
			}
			starting.peers = directCaller{peer: running}
			starting.Collect(t.Context(), []string{"address"})
			if got := member.EvenVoters(); got != c.want {
				t.Errorf("%s, peer starts = %t: EvenVoters() = %t, want %t", name, peerStarts, got, c.want)
			}
		}
	}
}

// A member can receive a revision from a peer of release 0.11.0 before it applies that log entry.
func TestEvenVotersIsAdoptedFromCommitOfKnownRevision(t *testing.T) {
	a := restartedAgreement(t, "member", 1, nil)
	committed := a.Current()
	committed.EvenVoters = new(true)
	if err := a.adoptCommitted(&committed); err != nil || !a.EvenVoters() {
		t.Errorf("adoptCommitted = %v and EvenVoters() = %t, want true", err, a.EvenVoters())
	}
	select {
	case <-a.Changed():
	default:
		t.Error("Changed has no value, so the member would not save the setting")
	}
}
