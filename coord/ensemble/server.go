// Package ensemble parses and formats ZooKeeper server specifications, the "server.N=..." lines in
// zoo.cfg and in the /zookeeper/config znode. Use [Parse] or [ParseList] to read them, and
// [Server.String] or [Format] to write them.
//
// This is a low-level package for tools that work with ZooKeeper configurations. Most applications
// do not need it.
package ensemble

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
)

// Server describes a cluster member in ZooKeeper's configuration syntax:
//
//	server.ID=HOST:PORT:PORT[:participant|:observer][;[HOST:]PORT]
//
// The part before the semicolon may list several peer addresses, separated by "|".
type Server struct {
	ID       int64
	Peers    []Peer // the peer addresses; there is at least one
	Observer bool
	Client   string // the client address as host:port, or empty; the host may be omitted
}

// Peer is an address at which a server accepts connections from other servers. ZooKeeper has
// separate quorum and election ports, whereas Strata uses only the quorum port.
type Peer struct {
	Host             string
	Quorum, Election string // decimal port numbers
}

// Addr returns the host and quorum port, which is the address that Strata members dial.
func (p Peer) Addr() string { return net.JoinHostPort(p.Host, p.Quorum) }

// ElectionPort returns a placeholder election port for the given quorum port. Strata does not
// listen on it. It differs from the quorum port because ZooKeeper's parser, which Curator and
// zkCli.sh use, rejects a server whose two ports are equal.
func ElectionPort(port string) string {
	n, err := strconv.ParseUint(port, 10, 16)
	switch {
	case err != nil:
		return port
	case n == 1<<16-1:
		n -= 2
	}
	return strconv.FormatUint(n+1, 10)
}

// Parse parses one server specification in the syntax described for [Server].
func Parse(text string) (s Server, err error) {
	key, value, ok := strings.Cut(text, "=")
	number, isServer := strings.CutPrefix(strings.TrimSpace(key), "server.")
	if !ok || !isServer {
		return s, fmt.Errorf("%q is not of the form server.ID=HOST:PORT:PORT:ROLE;HOST:PORT", text)
	}
	if s.ID, err = ParseID(number); err != nil {
		return s, fmt.Errorf("%q: %w", text, err)
	}
	peers, client, said := strings.Cut(value, ";")
	for p := range strings.SplitSeq(peers, "|") {
		if err := s.addPeer(strings.TrimSpace(p)); err != nil {
			return s, fmt.Errorf("%q: %w", text, err)
		}
	}
	if !said {
		return s, nil
	}
	if s.Client, err = parseClient(strings.TrimSpace(client)); err != nil {
		return s, fmt.Errorf("%q: %w", text, err)
	}
	return s, nil
}

// ParseID parses a server ID, which is a non-negative decimal number.
func ParseID(text string) (int64, error) {
	id, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil || id < 0 {
		return 0, fmt.Errorf("invalid server ID %q: want a non-negative integer", text)
	}
	return id, nil
}

// addPeer parses HOST:PORT:PORT with an optional role, and appends it to s.Peers. If several peer
// addresses specify a role, the last one wins.
func (s *Server) addPeer(text string) error {
	host, rest, ok := cutHost(text)
	parts := strings.Split(rest, ":")
	if !ok || len(parts) < 2 || len(parts) > 3 || !IsPort(parts[0]) || !IsPort(parts[1]) {
		return fmt.Errorf("%q is not of the form HOST:PORT:PORT", text)
	}
	if len(parts) == 3 {
		switch strings.ToLower(strings.TrimSpace(parts[2])) {
		case "participant":
			s.Observer = false
		case "observer":
			s.Observer = true
		default:
			return fmt.Errorf("the server role %q is neither participant nor observer", parts[2])
		}
	}
	s.Peers = append(s.Peers, Peer{Host: host, Quorum: parts[0], Election: parts[1]})
	return nil
}

// parseClient parses a client address of the form [HOST:]PORT.
func parseClient(text string) (string, error) {
	host, port := "", text
	if strings.Contains(text, ":") {
		var ok bool
		if host, port, ok = cutHost(text); !ok {
			return "", fmt.Errorf("%q is not of the form HOST:PORT", text)
		}
	}
	if !IsPort(port) {
		return "", fmt.Errorf("invalid port %q", port)
	}
	return net.JoinHostPort(host, port), nil
}

// cutHost splits text at the colon that follows the host. An IPv6 host must be in brackets.
func cutHost(text string) (host, rest string, ok bool) {
	if inner, bracket := strings.CutPrefix(text, "["); bracket {
		host, rest, ok = strings.Cut(inner, "]:")
	} else {
		host, rest, ok = strings.Cut(text, ":")
	}
	return host, rest, ok && IsHost(host)
}

// IsHost reports whether host can appear in a server specification: it must be non-empty and
// contain no spaces, control characters or separators.
func IsHost(host string) bool {
	return host != "" && !strings.ContainsFunc(host, func(r rune) bool {
		return r <= ' ' ||
			r == 0x7f || strings.ContainsRune("[];,|=#", r)
	})
}

func IsPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0 && text[0] != '0'
}

// String formats s in the syntax that [Parse] accepts. The result always includes the role.
func (s Server) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "server.%d=", s.ID)
	for i, p := range s.Peers {
		if i > 0 {
			b.WriteByte('|')
		}
		role := "participant"
		if s.Observer {
			role = "observer"
		}
		fmt.Fprintf(&b, "%s:%s:%s", p.Addr(), p.Election, role)
	}
	if s.Client != "" {
		b.WriteByte(';')
		b.WriteString(strings.TrimPrefix(s.Client, ":"))
	}
	return b.String()
}

// ParseList parses server specifications separated by commas or newlines. It skips empty lines,
// comments and the "version=" line, and rejects duplicate server IDs.
func ParseList(text string) (ss []Server, err error) {
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool {
		return r == ',' ||
			r == '\n' || r == '\r'
	}) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") || strings.HasPrefix(line, "version=") {
			continue
		}
		s, err := Parse(line)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(ss, func(o Server) bool { return o.ID == s.ID }) {
			return nil, fmt.Errorf("server.%d is listed twice", s.ID)
		}
		ss = append(ss, s)
	}
	return ss, nil
}

// Format sorts ss in place by server ID and returns one line per server, without a trailing
// newline.
func Format(ss []Server) string {
	slices.SortFunc(ss, func(a, b Server) int { return cmp.Compare(a.ID, b.ID) })
	lines := make([]string, len(ss))
	for i := range ss {
		lines[i] = ss[i].String()
	}
	return strings.Join(lines, "\n")
}
