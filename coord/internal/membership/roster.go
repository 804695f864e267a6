package membership

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// StateAlive is the Member.State of a member that gossip considers alive.
const StateAlive = "alive"

// stateLeft is the Member.State of a member that has announced its shutdown.
const stateLeft = "left"

// stateDead is the Member.State of a member that does not respond to gossip.
const stateDead = "dead"

// Member describes a member from this member's point of view. Its alias coord.Member documents the
// fields, whose names are part of the wire format.
type Member struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Client  string `json:"client,omitempty"`
	Role    string `json:"role,omitempty"`  // in the Raft configuration; empty if it is not listed there
	State   string `json:"state,omitempty"` // in gossip; empty if gossip does not know the member
	Version string `json:"version,omitempty"`
	Newest  int    `json:"newest_level"`
	TLS     string `json:"tls,omitempty"`
}

// Peer is a Member with the gossip data that is not part of the public API.
type Peer struct {
	Member
	WantedRole Role      // its configured role; empty if gossip has no metadata
	Identity   [16]byte  // of its data directory; zero if unknown
	cluster    string    // its announced cluster ID, if any
	spec       string    // see Listing.Spec
	release    Release   // valid if WantedRole is set
	lastAlive  time.Time // when gossip last saw it alive, or zero
}

// Roster merges the member lists of gossip and of the Raft configuration. Address may be called at
// any time; the other queries need Bind.
type Roster struct {
	self   string
	log    *slog.Logger
	raft   *strong.Tier                  // constant after Bind
	gossip atomic.Pointer[eventual.Tier] // nil until Bind
}

// NewRoster returns the roster of the named member.
func NewRoster(self string, log *slog.Logger) *Roster { return &Roster{self: self, log: log} }

// Bind supplies the tiers, which use the roster while they open.
func (r *Roster) Bind(raft *strong.Tier, gossip *eventual.Tier) {
	r.raft = raft
	r.gossip.Store(gossip)
}

// Members returns all known members, sorted by name.
func (r *Roster) Members() []Peer {
	known := make(map[string]Peer)
	for _, s := range r.raft.Servers() {
		m := Peer{Name: s.Name, Address: s.Address, Role: string(Replica)}
		if s.Voter {
			m.Role = string(Voter)
		}
		known[s.Name] = m
	}
	for _, g := range r.gossip.Load().Members() {
		m := known[g.Name]
		m.Name, m.State = g.Name, strings.ToLower(g.State.String())
		if g.Addr != "" {
			m.Address = g.Addr
		}
		var meta gossipMeta
		if len(g.Meta) > 0 && wire.Unmarshal(g.Meta, &meta, &m.release, &m.spec) == nil {
			m.WantedRole, m.cluster, m.Client = meta.Role, meta.Cluster, meta.Client
			m.Version, m.Newest = m.release.VersionString(), int(m.release.Newest)
			m.TLS = m.release.TLS
		}
		m.Identity, m.lastAlive = g.Identity, g.LastAlive
		known[g.Name] = m
	}
	return slices.SortedFunc(maps.Values(known),
		func(a, b Peer) int { return strings.Compare(a.Name, b.Name) })
}

// Listed is like Members, but omits removed members that are no longer running.
func (r *Roster) Listed() []Peer {
	registered := r.raft.Registered()
	return slices.DeleteFunc(r.Members(),
		func(m Peer) bool { return r.isRemovedAndDown(registered, m) })
}

// isRemovedAndDown reports whether m has been removed and is no longer running.
func (r *Roster) isRemovedAndDown(registered []strong.Registered, m Peer) bool {
	return m.State != "" && m.State != StateAlive && m.Role == "" && m.Name != r.self &&
		RankOf(registered, m) == strong.RankRemoved
}

// ForgetRemoved deletes removed members from gossip once they have been down for longer than the
// maximum session timeout. By then, none of their sessions can still fail over. Every member calls
// it.
func (r *Roster) ForgetRemoved(now time.Time, maxSessionTimeout time.Duration) {
	registered := r.raft.Registered()
	removed := func(m strong.Registered) bool { return m.Rank == strong.RankRemoved }
	if !slices.ContainsFunc(registered, removed) {
		return // avoid decoding every member's gossip metadata on each tick
	}
	for _, m := range r.Members() {
		if r.isRemovedAndDown(registered, m) && now.Sub(m.lastAlive) > maxSessionTimeout {
			r.gossip.Load().Forget(m.Name)
		}
	}
}

// Address returns a member's address according to gossip. The strong tier calls it before gossip
// has started.
func (r *Roster) Address(name string) (string, bool) {
	ev := r.gossip.Load()
	if ev == nil {
		return "", false
	}
	return ev.Address(name)
}

// LiveAddresses returns the addresses of the members that are alive or unknown to gossip.
func (r *Roster) LiveAddresses() (addrs []string) {
	for _, m := range r.Members() {
		if m.Address != "" && (m.State == StateAlive || m.State == "") {
			addrs = append(addrs, m.Address)
		}
	}
	return addrs
}

// SessionMembers returns the gossip members in the form that the session table uses.
func (r *Roster) SessionMembers() (ms []sessions.Member) {
	for _, m := range r.gossip.Load().Members() {
		ms = append(ms, sessions.Member{
			Name: m.Name, Addr: m.Addr, Alive: m.State == eventual.Alive, LastAlive: m.LastAlive,
		})
	}
	return ms
}

// HasOtherDataDir reports whether x is running with a data directory other than the registered one.
func (r *Roster) HasOtherDataDir(x *Peer) bool {
	peer := peernet.Identity{Name: x.Name, Dir: x.Identity, Fresh: true}
	return x.State == StateAlive && x.Identity != [16]byte{} &&
		checkDataDir(r.raft.Registered(), peer) != nil
}

// Seats returns the members of the Raft configuration, with their addresses and roles.
func (r *Roster) Seats() (ss []Seat) {
	known := make(map[string]Peer)
	for _, m := range r.Members() {
		known[m.Name] = m
	}
	registered := r.raft.Registered()
	for _, server := range r.raft.Servers() {
		m := known[server.Name]
		s := Seat{Name: server.Name, identity: m.Identity, Addr: m.Address, inConfig: true,
			Votes: server.Voter, wantVote: server.Voter}
		s.number = NumberOf(registered, s.Name, s.identity)
		for _, x := range registered {
			if x.Number == s.number {
				s.identity, s.Rank = x.Identity, x.Rank
			}
		}
		ss = append(ss, s)
	}
	return ss
}

// Demoted returns the non-voters that the leader will promote once they run, have caught up and
// have no planned stop. The registry does not record such a demotion, so the result also includes a
// new voter that is catching up, and a replica that has been down since this member started.
func (r *Roster) Demoted() (names []string) {
	registered := r.raft.Registered()
	for _, m := range r.Members() {
		if m.Role == string(Replica) && m.WantedRole != Replica &&
			RankOf(registered, m) == strong.RankOwn {
			names = append(names, m.Name)
		}
	}
	return names
}

// HasOddVoters reports whether the number of voters is odd and final. It is not final while a
// member may receive a vote automatically, as after a planned stop or the loss of its disk.
func (r *Roster) HasOddVoters() bool { return hasOddVoters(r.Members(), r.raft.Registered()) }

func hasOddVoters(members []Peer, registered []strong.Registered) bool {
	voters := 0
	for _, m := range members {
		switch {
		case m.Role == string(Voter):
			voters++
		case RankOf(registered, m) != strong.RankOwn:
		case m.WantedRole == Voter, m.WantedRole == "" && m.Role != "":
			return false
		}
	}
	return voters%2 != 0
}

// seatOf returns a member's entry in the Raft configuration, or builds one from gossip.
func (r *Roster) seatOf(name string) Seat {
	for _, x := range r.Seats() {
		if x.Name == name {
			return x
		}
	}
	x, registered := Seat{Name: name}, r.raft.Registered()
	for _, m := range r.Members() {
		if m.Name == name {
			x.identity, x.Rank = m.Identity, RankOf(registered, m)
			x.number = NumberOf(registered, name, m.Identity)
		}
	}
	return x
}

// RankOf returns the rank of m in the given member registry, which records whether the cluster has
// removed m or overridden its role. It returns strong.RankOwn if m is not registered.
func RankOf(registered []strong.Registered, m Peer) strong.Rank {
	number := NumberOf(registered, m.Name, m.Identity)
	for _, r := range registered {
		if r.Number == number {
			return r.Rank
		}
	}
	return strong.RankOwn
}

// NumberOf returns the number of the member with the given name and data directory ID, or 0 if
// there is none. If the directory ID is zero, it selects the latest member of that name, preferring
// those that have not been removed.
func NumberOf(registered []strong.Registered, name string, identity [16]byte) (number uint32) {
	removed := false
	for _, r := range registered {
		switch {
		case r.Name != name:
		case identity != [16]byte{}:
			if r.Identity == identity {
				return r.Number
			}
		case number == 0 || removed || r.Rank != strong.RankRemoved:
			number, removed = r.Number, r.Rank == strong.RankRemoved
		}
	}
	return number
}
