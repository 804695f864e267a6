package gate

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/traffic"
)

const (
	// ReadOps and WriteOps are values of Limit.Op that select all reads and all writes.
	ReadOps  = "read"
	WriteOps = "write"

	// maxSelectorLength is the maximum length of a selector field, in bytes.
	maxSelectorLength = 1 << 10
	// minRate is the lowest allowed rate, about one request every 17 minutes.
	minRate = 0.001
)

// Complete validates a limit and normalizes its selectors. An error names the invalid field.
func Complete(l *traffic.Limit) error {
	for name, value := range map[string]string{
		"client": l.Client, "session": l.Session, "identity": l.Identity,
		"tag": l.Tag, "path": l.Path, "op": l.Op,
	} {
		if len(value) > maxSelectorLength {
			return fmt.Errorf("the rate limit's %s selector is too long: got %d bytes, want at most %d",
				name, len(value), maxSelectorLength)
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

	return check(l)
}

func check(l *traffic.Limit) error {
	switch {
	case l.Name() == "":
		return errors.New(
			"the rate limit has no selector: specify client, session, identity, tag, path or op")
	case l.Rate == 0 && l.Bytes == 0 && l.Concurrent == 0 && l.Watches == 0 && l.Sessions == 0:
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
