package eventual

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Members a and b each perform an action without knowing of the other's. Member a has created the
// znode, and hosts its session. The members c and d receive the two results in opposite orders.
func TestConflictsResolveAlikeInBothOrdersOfArrival(t *testing.T) {
	type conflict struct {
		a, b string // the actions; "create" deletes the existing znode first
		// The state of the znode if the action of a is the later one, and if that of b is. "a" and
		// "b" stand for the data that those members wrote.
		aLater, bLater string
	}
	clients := []conflict{
		{"update", "update", "a", "b"},
		{"update", "delete", "a", absent},
		{"delete", "update", absent, "b"},
		{"delete", "delete", absent, absent},
		{"create", "update", "a", "b"},
		{"update", "setACL", "a", "a"},
		{"setACL", "setACL", "initial+acl", "initial+acl"},
		{"create", "setACL", "a", "a"},
		{"delete", "setACL", absent, absent},
	}
	creates := []conflict{
		{"create", "create", "a", "b"},
		{"create", "delete", "a", absent},
		{"delete", "create", absent, "b"},
	}
	reaping := []conflict{
		{"reap", "reap", absent, absent},
		{"reap", "update", "b", "b"},
		{"reap", "create", "b", "b"},
		{"reap", "delete", absent, absent},
		{"reap", "setACL", absent, absent},
	}
	moves := []conflict{
		{"update", "move", "a", "a"},
		{"create", "move", "a", "a"},
		{"delete", "move", absent, absent},
		{"move", "delete", absent, absent},
		{"move", "update", "b", "b"},
		{"move", "move", "initial", "initial"},
		{"create", "create", "a", "b"},
		// A delete spares the znode that the session has created since its latest attachment.
		{"create", "delete", "a", "a"},
		{"delete", "create", "b", "b"},
	}
	ends := []conflict{
		{"expire", "update", absent, absent},
		{"expire", "setACL", absent, absent},
		{"expire", "delete", absent, absent},
		{"expire", "move", "initial", "initial"},
		{"expire", "create", "b", "b"},
		{"close", "update", absent, absent},
		{"close", "setACL", absent, absent},
		{"close", "delete", absent, absent},
	}
	for _, kind := range []struct {
		name      string
		mode      tiers.CreateMode
		register  *fakeRegister
		missing   bool // the znode does not exist at first
		conflicts [][]conflict
	}{
		{name: "missing", missing: true, conflicts: [][]conflict{creates[:1]}},
		{name: "persistent", conflicts: [][]conflict{clients, creates}},
		{name: "TTL", mode: tiers.PersistentTTL, conflicts: [][]conflict{clients, creates, reaping}},
		{name: "container", mode: tiers.Container, conflicts: [][]conflict{clients, creates, reaping}},
		{name: "ephemeral", mode: tiers.Ephemeral, conflicts: [][]conflict{clients, moves, ends}},
		{name: "ephemeral without quorum", mode: tiers.Ephemeral, register: registerWithoutQuorum(),
			conflicts: [][]conflict{moves, ends}},
	} {
		check := func(t *testing.T, script, want string) {
			for seed := range uint64(2) {
				s := newReplicaSet(t, 4, kind.mode, kind.register)
				if !kind.missing {
					s.start(s.replicas[0])
				}
				s.run(script + ", c<a, c<b, d<b, d<a")
				s.settle(rand.New(rand.NewPCG(seed, 0)))
				got := s.agreedState()
				if got[1] == ' ' {
					// The data names the member and the action.
					got = got[:1] + got[len("a create"):]
				}
				if got != want {
					s.fatalf("the znode is %q, want %q", got, want)
				}
			}
		}
		for _, conflicts := range kind.conflicts {
			for _, c := range conflicts {
				t.Run(fmt.Sprintf("%s/%s and %s", kind.name, c.a, c.b), func(t *testing.T) {
					check(t, fmt.Sprintf("b %s, a %s", c.b, c.a), c.aLater)
					check(t, fmt.Sprintf("a %s, b %s", c.a, c.b), c.bLater)
				})
			}
		}
	}
}

// Member a deletes the znode provisionally, without having received the update.
func TestProvisionalDeletionIsUndoneOnlyForLiveSession(t *testing.T) {
	for life, want := range map[Life]string{LifeLive: "b update", LifeEnded: absent} {
		s := newReplicaSet(t, 3, tiers.Ephemeral, registerWithoutQuorum())
		s.start(s.replicas[0])
		s.run("b update, a expire, b<a, c<b")
		s.register.lives[ownerSession] = life
		m := s.replicas[2]
		m.tier.writer.forgetSessions(time.Now())
		if life == LifeLive {
			s.run("c move")
		}
		if got := s.state(m); got != want {
			t.Errorf("the znode is %q, want %q", got, want)
		}
		if got := m.rememberedSessions(); got != 0 {
			t.Errorf("remembered sessions with the znode %q = %d, want 0", want, got)
		}
	}
}
