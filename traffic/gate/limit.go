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

// Limit bounds what some clients may ask. Its first fields say which requests it is for: those that
// fit all fields that are set. At least one of them is. All these requests share the limit.
type Limit struct {
	Client   string `json:"client,omitempty"`   // an address, or a network like 10.0.0.0/24
	Session  string `json:"session,omitempty"`  // like 0x1000010000001
	Identity string `json:"identity,omitempty"` // like digest:alice
	Tag      string `json:"tag,omitempty"`
	// Path is a znode: the limit is for it and for all below it. A multi has that of its first
	// part.
	Path string `json:"path,omitempty"`
	Op   string `json:"op,omitempty"` // like getData; read and write stand for all of a kind

	// The bounds. At least one is set.
	Rate       float64 `json:"rate,omitempty"`       // requests a second
	Bytes      int64   `json:"bytes,omitempty"`      // a second, of requests and answers
	Concurrent int     `json:"concurrent,omitempty"` // requests that wait for their answer
	// Watches that the clients have. They are not counted by Path or Op.
	Watches int `json:"watches,omitempty"`
	// Sessions whose clients are connected. Before a client has one, its address is known, and the
	// identity in its certificate.
	Sessions int `json:"sessions,omitempty"`

	Until time.Time `json:"until,omitzero"` // zero: the limit holds until it is removed
}

const (
	// ReadOps and WriteOps as Limit.Op stand for all operations that read, or write.
	ReadOps  = "read"
	WriteOps = "write"

	// mostText bounds the fields that say what a limit is for, in bytes.
	mostText = 1 << 10
	// leastRate is one request in a quarter of an hour.
	leastRate = 0.001
)

// field is one that says which requests a limit is for.
type field struct {
	name  string
	value *string
}

func (l *Limit) fields() []field {
	return []field{{"client", &l.Client}, {"session", &l.Session}, {"identity", &l.Identity},
		{"tag", &l.Tag}, {"path", &l.Path}, {"op", &l.Op}}
}

// Name says which requests the limit is for, in one form: client=10.0.0.7 path=/config. Of two
// limits with the same name, the later one replaces the other.
func (l *Limit) Name() string {
	var all []string
	for _, f := range l.fields() {
		if *f.value != "" {
			all = append(all, f.name+"="+*f.value)
		}
	}
	return strings.Join(all, " ")
}

// Complete brings what says which requests the limit is for into its one form. Errors say which
// field can't be.
func (l *Limit) Complete() error {
	for _, f := range l.fields() {
		if len(*f.value) > mostText {
			return fmt.Errorf("%s is too long: got %d bytes, want at most %d",
				f.name, len(*f.value),
				mostText)
		}
	}
	if l.Client != "" {
		p, err := network(l.Client)
		if err != nil {
			return fmt.Errorf("client %q: want an address like 10.0.0.5, or 10.0.0.0/24", l.Client)
		}
		if l.Client = p.String(); p.IsSingleIP() {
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

// Empty tells whether nothing says which requests the limit is for.
func (l *Limit) Empty() bool { return l.Name() == "" }

func (l *Limit) check() error {
	switch {
	case l.Empty():
		return errors.New(
			"the rate limit has no selector: specify client, session, identity, tag, path or op")
	case *l == l.whom():
		return errors.New(
			"the rate limit has no maximum: specify rate, bytes, concurrent, watches or sessions")
	case l.Rate != 0 && (l.Rate < leastRate || l.Rate > math.MaxInt32 || math.IsNaN(l.Rate)):
		return fmt.Errorf("rate %v: want %v or more requests per second", l.Rate, leastRate)
	case l.Bytes < 0 || l.Concurrent < 0 || l.Watches < 0 || l.Sessions < 0:
		return errors.New("bytes, concurrent, watches and sessions must not be negative")
	case l.Watches > 0 && (l.Path != "" || l.Op != ""):
		return errors.New("watches are counted by client, not by path or op: omit path and op, " +
			"or use a separate limit for them")
	case l.Sessions > 0 && (l.Path != "" || l.Op != "" || l.Session != "" || l.Tag != "" ||
		l.Identity != "" && !strings.HasPrefix(l.Identity, "x509:")):
		return errors.New("sessions are counted by client address or by an identity like " +
			"x509:CN=web: other selectors are unknown until the session exists")
	}
	return nil
}

// whom is the limit without its bounds.
func (l *Limit) whom() Limit {
	return Limit{Client: l.Client, Session: l.Session, Identity: l.Identity, Tag: l.Tag,
		Path: l.Path, Op: l.Op, Until: l.Until}
}

// Limited tells whether limits are for such requests. They are not for those by which a client
// comes, shows that it lives, and goes.
func Limited(o jute.Opcode) bool {
	switch o {
	case jute.OpPing, jute.OpAuth, jute.OpSASL, jute.OpSetWatches, jute.OpSetWatches2,
		jute.OpCloseSession, jute.OpCreateSession, jute.OpError, jute.OpNotification:
		return false
	}
	return true
}

func sessionName(id int64) string { return "0x" + strconv.FormatInt(id, 16) }

// network is what a Limit.Client names.
func network(text string) (netip.Prefix, error) {
	if strings.Contains(text, "/") {
		p, err := netip.ParsePrefix(text)
		return p.Masked(), err
	}
	a, err := netip.ParseAddr(text)
	a = a.Unmap().WithZone("")
	return netip.PrefixFrom(a, a.BitLen()), err
}
