package httpapi

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

const (
	maxSessionFilter = 4096 // limits the length of each parameter of /v1/sessions, in bytes
	maxSessionIDs    = 5000 // limits sessionQuery.IDs and sessionQuery.Limit
)

// sessionQuery selects sessions. Empty filters match every session.
type sessionQuery struct {
	IDs      []tiers.SessionID `json:"ids,omitempty"`
	Client   string            `json:"client,omitempty"`   // see matchesAddress
	Agent    string            `json:"agent,omitempty"`    // likewise, for the agent or relay
	Identity string            `json:"identity,omitempty"` // a substring of any identity
	Tag      string            `json:"tag,omitempty"`      // a substring
	Member   string            `json:"member,omitempty"`
	Path     string            `json:"path,omitempty"` // owns a readable znode at or below it
	Limit    int               `json:"limit"`
	// ClientsOnly omits the ephemeral znodes and the silence.
	ClientsOnly bool `json:"clients_only,omitempty"`
	// Except selects the registered sessions of all members but the named ones. If it is empty, a
	// member lists its own sessions.
	Except []string `json:"except,omitempty"`
}

// parseSessionQuery parses the parameters id, client, agent, identity, tag, member, path and limit.
// It rejects any other, because an ignored filter would list the wrong sessions.
func parseSessionQuery(values url.Values) (sessionQuery, error) {
	q := sessionQuery{Limit: api.DefaultSessions}
	for name := range values {
		value, want := values.Get(name), "at most 4096 bytes"
		if len(value) <= maxSessionFilter {
			want = q.set(name, value)
		}
		if want != "" {
			return q, fmt.Errorf("list the sessions: %w: %.40q is %.100q: want %s",
				tiers.ErrBadArguments, name, value, want)
		}
	}
	return q, nil
}

// set applies one parameter. If it is invalid, set describes the expected input.
func (q *sessionQuery) set(name, value string) (want string) {
	const address = "an IP address, IP:PORT or a network like 10.0.0.0/8"
	valid := true
	switch name {
	case "id":
		q.IDs = parseSessionID(value)
		valid, want = len(q.IDs) > 0, "a session ID like 0x1000010000002"
	case "client":
		q.Client, valid, want = value, isAddressFilter(value), address
	case "agent":
		q.Agent, valid, want = value, isAddressFilter(value), address
	case "identity":
		q.Identity = value
	case "tag":
		q.Tag = value
	case "member":
		q.Member = value
	case "path":
		q.Path, valid, want = value, tiers.ValidPath(value), "a path like /locks/db"
	case "limit":
		q.Limit, _ = strconv.Atoi(value) // out of range after an error
		valid = q.Limit >= 1 && q.Limit <= api.MaxSessions
		want = fmt.Sprintf("a number from 1 to %d", api.MaxSessions)
	}
	if valid {
		return ""
	}
	return want
}

// parseSessionID returns the IDs that text may mean. Without the prefix 0x, it may be hexadecimal,
// or decimal as some client libraries print it.
func parseSessionID(text string) (ids []tiers.SessionID) {
	if n, err := strconv.ParseUint(strings.TrimPrefix(text, "0x"), 16, 64); err == nil {
		ids = append(ids, tiers.SessionID(n))
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		ids = append(ids, tiers.SessionID(n))
	}
	return ids
}

func isAddressFilter(filter string) bool {
	network, _ := parseAddressFilter(filter)
	return network.IsValid()
}

// parseAddressFilter parses an IP address, IP:PORT or a network. port is 0 if any port matches.
func parseAddressFilter(filter string) (network netip.Prefix, port uint16) {
	if network, err := netip.ParsePrefix(filter); err == nil {
		return network, 0
	}
	ip, err := netip.ParseAddr(filter)
	if err != nil {
		both, _ := netip.ParseAddrPort(filter) // invalid after an error, and so is the result
		ip, port = both.Addr(), both.Port()
	}
	return netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen()), port
}

// matchesAddress returns a function that reports whether an address matches a filter.
func matchesAddress(filter string) func(address string) bool {
	network, port := parseAddressFilter(filter)
	return func(address string) bool {
		if filter == "" {
			return true
		}
		a, err := netip.ParseAddrPort(address)
		return err == nil && network.Contains(a.Addr().Unmap().WithZone("")) &&
			(port == 0 || port == a.Port())
	}
}

// matcher returns a function that applies all filters except IDs and Path, at the named member.
func (q *sessionQuery) matcher(self string) func(*sessioninfo.Session) bool {
	isClient, isAgent := matchesAddress(q.Client), matchesAddress(q.Agent)
	isIdentity := func(name string) bool { return strings.Contains(name, q.Identity) }
	return func(s *sessioninfo.Session) bool {
		responsible := s.Member == self
		if len(q.Except) > 0 {
			responsible = !slices.Contains(q.Except, s.Member)
		}
		return responsible && (q.Member == "" || q.Member == s.Member) &&
			isClient(s.Client) && (isAgent(s.Agent) || isAgent(s.Relay)) &&
			(isIdentity(s.Identity) || slices.ContainsFunc(s.OtherIdentities, isIdentity)) &&
			strings.Contains(s.Tag, q.Tag)
	}
}
