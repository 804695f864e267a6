package transport

import (
	"strings"

	"github.com/hashicorp/raft"
)

// Qualify returns "name@host:port". hashicorp/raft treats an address as an identity: it keys its
// connection pool by address, records its vote by the candidate's address, and requires the
// addresses in a configuration to be unique. A qualified address makes that assumption hold even if
// members reuse each other's addresses.
func Qualify(name, addr string) raft.ServerAddress { return raft.ServerAddress(name + "@" + addr) }

// HostPort returns "host:port" from an address of the form "name@host:port" or "host:port".
func HostPort(a raft.ServerAddress) string {
	_, addr := splitAddress(a)
	return addr
}

func splitAddress(a raft.ServerAddress) (name, addr string) {
	i := strings.LastIndexByte(string(a), '@')
	return string(a[:max(i, 0)]), string(a[i+1:])
}

// resolve returns the current network address of a member, or the given fallback if that is
// unknown.
func (t *Transport) resolve(id raft.ServerID, fallback raft.ServerAddress) string {
	if t.c.Resolve != nil {
		if addr, ok := t.c.Resolve(string(id)); ok {
			return addr
		}
	}
	return HostPort(fallback)
}

// target returns a member's current address in the form "name@host:port". Every outbound RPC must
// use it, so that a pooled connection is reused only for the member that it was verified for.
func (t *Transport) target(id raft.ServerID, fallback raft.ServerAddress) raft.ServerAddress {
	return Qualify(string(id), t.resolve(id, fallback))
}

// EncodePeer implements raft.Transport. It sends addresses without the "name@" prefix that Qualify
// adds.
func (t *Transport) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(t.resolve(id, addr))
}

// DecodePeer implements raft.Transport. It strips the "name@" prefix from an address.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress {
	return raft.ServerAddress(HostPort(raft.ServerAddress(b)))
}

// qualifyCandidate makes Raft record a vote under the candidate's name. Otherwise a second
// candidate that took over the address of the first would be granted the same vote.
func qualifyCandidate(req *raft.RequestVoteRequest) {
	req.Addr = []byte(Qualify(string(req.ID), string(req.Addr)))
}
