package membership

import (
	"fmt"
	"net"
	"strings"

	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/tiers/strong"
)

// Listing is a member's part of /zookeeper/config. The member announces it in gossip, so that every
// leader publishes the same text.
type Listing struct {
	// Spec has the peer addresses to publish, as HOST:PORT:PORT. If it is empty, they are derived
	// from the member's address.
	Spec   string
	Client string // the client address to publish, if any
}

// NoClient is the client address with which a member publishes none.
const NoClient = "none"

// NewListing combines coord.Config.ServerSpec and ClientAddress. Both may be empty.
func NewListing(spec, client string) (l Listing, err error) {
	if spec != "" {
		s, err := ensemble.Parse("server.0=" + spec)
		if err != nil {
			return l, err
		}
		l.Spec, _, _ = strings.Cut(spec, ";")
		l.Client = s.Client
		if strings.HasPrefix(s.Client, ":") {
			l.Client = "0.0.0.0" + s.Client // as ZooKeeper prints a port without a host
		}
	}
	if client == NoClient {
		l.Client = ""
	} else if client != "" {
		l.Client = client
	}
	if n := len(l.Spec) + len(l.Client); n > MaxClientAddress {
		return l, fmt.Errorf("the addresses have %d bytes: want at most %d", n, MaxClientAddress)
	}
	return l, nil
}

// ServerIDs returns the IDs that ZooKeeper clients see, by member number. A member named "server.N"
// has ID N, as in its zoo.cfg. Any other has its number or, if that is taken, the next free ID.
func ServerIDs(registered []strong.Registered) map[uint32]int64 {
	ids, taken := make(map[uint32]int64, len(registered)), make(map[int64]bool, len(registered))
	for _, r := range registered {
		text, named := strings.CutPrefix(r.Name, "server.")
		if !named {
			continue
		}
		if id, err := ensemble.ParseID(text); err == nil && text == fmt.Sprint(id) {
			ids[r.Number], taken[id] = id, true
		}
	}
	for _, r := range registered {
		if _, named := ids[r.Number]; !named {
			id := int64(r.Number)
			for taken[id] {
				id++
			}
			ids[r.Number], taken[id] = id, true
		}
	}
	return ids
}

// ensembleServers returns the Raft configuration in ZooKeeper's notation. Data that gossip lacks is
// taken from the previous content of /zookeeper/config, which the caller passes. complete is false
// if data is still missing.
func (r *Roster) ensembleServers(before string) (specs []ensemble.Server, complete bool) {
	known := make(map[string]Peer)
	for _, m := range r.Members() {
		known[m.Name] = m
	}
	old, err := ensemble.ParseList(before)
	if err != nil {
		r.log.Error("failed to parse /zookeeper/config", "err", err)
	}
	published := make(map[int64]ensemble.Server, len(old))
	for _, s := range old {
		published[s.ID] = s
	}
	registered := r.raft.Registered()
	ids := ServerIDs(registered)
	complete = true
	for _, server := range r.raft.Servers() {
		m := known[server.Name]
		id, numbered := ids[NumberOf(registered, server.Name, m.Identity)]
		host, port, err := net.SplitHostPort(m.Address)
		if !numbered || err != nil || !ensemble.IsHost(host) || !ensemble.IsPort(port) {
			complete = false
			continue
		}
		s, wasListed := published[id]
		if m.WantedRole != "" || !wasListed {
			complete = complete && m.WantedRole != ""
			s = m.listed(host, port, s.Peers)
		}
		s.ID, s.Observer = id, !server.Voter
		specs = append(specs, s)
	}
	return specs, complete
}

// listed returns the addresses to publish for m, whose address is host:port. before has the peer
// addresses that were last published for it.
func (m *Peer) listed(host, port string, before []ensemble.Peer) ensemble.Server {
	s, err := ensemble.Parse("server.0=" + m.spec)
	if err != nil {
		s.Peers = []ensemble.Peer{{Host: host, Quorum: port, Election: ensemble.ElectionPort(port)}}
	}
	for i, p := range s.Peers {
		// A server's own line in zoo.cfg may have a wildcard, where the other servers have its name.
		if net.ParseIP(p.Host).IsUnspecified() {
			s.Peers[i].Host = host
			if i < len(before) && net.ParseIP(before[i].Host) == nil {
				s.Peers[i].Host = before[i].Host
			}
		}
	}
	if ValidClientAddress(m.Client) {
		s.Client = m.Client
	}
	return s
}
