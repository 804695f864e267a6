package gate

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// Limit is a rate limit. Its selector fields, Client through Op, choose the requests to which it
// applies: a request must match every selector that is set, and at least one must be set. All
// matching requests share the limit.
type Limit struct {
	Client   string `json:"client,omitempty"`   // an IP address, or a network like 10.0.0.0/24
	Session  string `json:"session,omitempty"`  // a session ID like 0x1000010000001
	Identity string `json:"identity,omitempty"` // an identity like digest:alice
	Tag      string `json:"tag,omitempty"`
	// Path selects a znode and its descendants. A multi matches if any of its paths does.
	Path string `json:"path,omitempty"`
	Op   string `json:"op,omitempty"` // an operation like getData, or "read" or "write"

	// The following fields set how much the matching requests may use. At least one must be set.
	Rate       float64 `json:"rate,omitempty"`       // requests per second
	Bytes      int64   `json:"bytes,omitempty"`      // request and response bytes per second
	Concurrent int     `json:"concurrent,omitempty"` // requests in flight
	// Watches limits the total watches of the matching clients. It cannot be combined with Path or
	// Op.
	Watches int `json:"watches,omitempty"`
	// Sessions limits the connected sessions of the matching clients. Such a limit can match
	// clients only by address or by certificate identity, because nothing else is known before a
	// session exists.
	Sessions int `json:"sessions,omitempty"`

	Until time.Time `json:"until,omitzero"` // the expiry time, or zero if the limit does not expire
}

const (
	// ReadOps and WriteOps are values of Limit.Op that select all reads and all writes.
	ReadOps  = "read"
	WriteOps = "write"

	// maxSelectorLength is the maximum length of a selector field, in bytes.
	maxSelectorLength = 1 << 10
	// minRate is the lowest allowed rate, about one request every 17 minutes.
	minRate = 0.001
)

// field is one of the fields by which a Limit selects requests, such as Client or Path, with its
// name.
type field struct {
	name  string
	value *string
}

func (l *Limit) fields() []field {
	return []field{{"client", &l.Client}, {"session", &l.Session}, {"identity", &l.Identity},
		{"tag", &l.Tag}, {"path", &l.Path}, {"op", &l.Op}}
}

// Name identifies the limit by the requests that it selects, such as "client=10.0.0.7
// path=/config". Setting a limit replaces any existing limit with the same name.
func (l *Limit) Name() string {
	var all []string
	for _, f := range l.fields() {
		if *f.value != "" {
			all = append(all, f.name+"="+*f.value)
		}
	}
	return strings.Join(all, " ")
}

// Complete validates the limit and normalizes its selectors. An error names the invalid field.
func (l *Limit) Complete() error {
	for _, f := range l.fields() {
		if len(*f.value) > maxSelectorLength {
			return fmt.Errorf("the rate limit's %s selector is too long: got %d bytes, want at most %d",
				f.name, len(*f.value),
				maxSelectorLength)
		}
	}

	if l.Client != "" {
		p, err := parseNetwork(l.Client)
		if err != nil {
			return fmt.Errorf("client %q: want an address like 10.0.0.5, or 10.0.0.0/24", l.Client)
		}
		l.Client = p.String()
		if p.IsSingleIP() {
			l.Client = p.Addr().String()
		}
	}

	if l.Session != "" {
		id, err := strconv.ParseInt(strings.TrimPrefix(l.Session, "0x"), 16, 64)
		if err != nil || id <= 0 {
			return fmt.Errorf(
				"session %q: want a session ID like 0x1000010000001, as shown by \"strata top\"",
				l.Session)
		}
		l.Session = sessionName(id)
	}

	if scheme, _, ok := strings.Cut(l.Identity, ":"); l.Identity != "" && (!ok || scheme == "") {
		return fmt.Errorf("identity %q: want SCHEME:ID like digest:alice", l.Identity)
	}
	if o, ok := jute.OpcodeOf(l.Op); ok && Limited(o) {
		l.Op = o.String()
	} else if l.Op != "" && l.Op != ReadOps && l.Op != WriteOps {
		return fmt.Errorf(
			"op %q: want an operation like getData or create, or one of the groups %s and %s",
			l.Op, ReadOps, WriteOps)
	}
	if p := l.Path; p != "" && (p[0] != '/' || p != "/" && strings.HasSuffix(p, "/")) {
		return fmt.Errorf("path %q: want a path like /config", p)
	}

	return l.check()
}

// Empty reports whether none of the fields that select requests, such as Client or Path, is set.
func (l *Limit) Empty() bool { return l.Name() == "" }

func (l *Limit) check() error {
	switch {
	case l.Empty():
		return errors.New(
			"the rate limit has no selector: specify client, session, identity, tag, path or op")
	case *l == l.withoutMaximums():
		return errors.New(
			"the rate limit has no maximum: specify rate, bytes, concurrent, watches or sessions")
	case l.Rate != 0 && (l.Rate < minRate || l.Rate > math.MaxInt32 || math.IsNaN(l.Rate)):
		return fmt.Errorf("rate %v: want %v or more requests per second", l.Rate, minRate)
	case l.Bytes < 0 || l.Concurrent < 0 || l.Watches < 0 || l.Sessions < 0:
		return errors.New("bytes, concurrent, watches and sessions must not be negative")
	case l.Watches > 0 && (l.Path != "" || l.Op != ""):
		return errors.New("watches are counted by client, not by path or op: omit path and op, or use a separate limit for them")
	case l.Sessions > 0 && (l.Path != "" || l.Op != "" || l.Session != "" || l.Tag != "" ||
		l.Identity != "" && !strings.HasPrefix(l.Identity, "x509:")):
		return errors.New("sessions are counted by client address or by an identity like x509:CN=web: other selectors are unknown until the session exists")
	}
	return nil
}

// withoutMaximums returns a copy of the limit that selects the same requests and expires at the
// same time, but restricts nothing.
func (l *Limit) withoutMaximums() Limit {
	return Limit{Client: l.Client, Session: l.Session, Identity: l.Identity, Tag: l.Tag,
		Path: l.Path, Op: l.Op, Until: l.Until}
}

// Limited reports whether limits apply to an operation. Requests that establish, authenticate, keep
// alive or close a session are exempt.
func Limited(o jute.Opcode) bool {
	switch o {
	case jute.OpPing, jute.OpAuth, jute.OpSASL, jute.OpSetWatches, jute.OpSetWatches2,
		jute.OpCloseSession, jute.OpCreateSession, jute.OpError, jute.OpNotification:
		return false
	}
	return true
}

func sessionName(id int64) string { return "0x" + strconv.FormatInt(id, 16) }

// parseNetwork parses Limit.Client as an IP address or a CIDR prefix.
func parseNetwork(text string) (netip.Prefix, error) {
	if strings.Contains(text, "/") {
		p, err := netip.ParsePrefix(text)
		return p.Masked(), err
	}
	a, err := netip.ParseAddr(text)
	a = a.Unmap().WithZone("")
	return netip.PrefixFrom(a, a.BitLen()), err
}
