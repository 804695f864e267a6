package zkcompat

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// errMinority closes the connection of a client that does not accept read-only mode when the member
// has no quorum.
var errMinority = errors.New(
	"this member has no quorum, and the client does not accept read-only mode",
)

// attach resumes an existing session on this connection. Moving a session that is stored in the
// replicated tree normally needs a quorum. If the member and the client are both in read-only mode,
// the session resumes locally instead, without a quorum's confirmation.
func (c *conn) attach(
	ctx context.Context, seen tiers.Zxid,
	id tiers.SessionID, password []byte, timeout time.Duration,
) (l tiers.Lease, err error) {
	if table, ok := c.srv.cfg.Sessions.(tiers.SeenSessions); ok {
		l, err = table.AttachSeen(ctx, seen, id, password, timeout, c.abort)
	} else {
		l, err = c.srv.cfg.Sessions.Attach(ctx, id, password, timeout, c.abort)
	}
	if table, ok := c.srv.cfg.Sessions.(tiers.ReadOnlySessions); ok &&
		errors.Is(err, tiers.ErrUnavailable) &&
		c.restricted() {
		return table.AttachReadOnly(ctx, id, password, timeout, c.abort)
	}
	return l, err
}

// restricted reports whether the connection belongs in read-only mode: the client accepts that
// mode, and either the member has no quorum or no quorum has confirmed the session since the
// handshake. Requests follow the mode reported to the client; see acceptsStale.
func (c *conn) restricted() bool {
	return c.readOnly && (c.srv.host.ReadOnly() || guardOf(c).isReadOnly())
}

// refuses reports whether read-only mode forbids a write to path. Tiers that accept writes without
// a quorum stay writable.
func (c *conn) refuses(path string) bool {
	return c.acceptsStale() && !c.srv.cfg.Tier.Contract(rooted(path)).MinorityWritable
}

// refusesMulti reports whether read-only mode forbids any operation of a multi. An empty multi
// counts as a write to the root.
func (c *conn) refusesMulti(parts []jute.NodeOp) bool {
	for i := range parts {
		if c.refuses(parts[i].Path) {
			return true
		}
	}
	return len(parts) == 0 && c.refuses("/")
}

// notReadOnly replies with ZooKeeper's NotReadOnly error to a request that read-only mode forbids.
func (c *conn) notReadOnly(s *slot) error { return c.reply(s, jute.CodeNotReadOnly) }

// unservable returns an error if this member cannot serve the client at all, so that the client
// must fail over to another member.
func (c *conn) unservable() error {
	if c.srv.host.MajorityOnly() && !c.readOnly && c.srv.host.ReadOnly() {
		return errMinority
	}
	return c.srv.gone()
}

// serviceMode is the mode that a connect response has reported to a client that accepts read-only
// mode. It is zero for other clients.
type serviceMode uint8

const (
	modeReadWrite serviceMode = iota + 1
	modeReadOnly
)

// announceMode returns whether the connect response must report read-only mode. The protocol cannot
// report a later change, so that closes the connection; see closeOutdatedModes.
func (c *conn) announceMode() (readOnly bool) {
	if !c.readOnly {
		return false
	}
	mode := modeReadWrite
	if readOnly = c.restricted(); readOnly {
		mode = modeReadOnly
	}
	c.out.mu.Lock()
	c.out.mode = mode
	c.out.mu.Unlock()
	if readOnly || c.restricted() { // check again, in case a scan has just missed this connection
		c.srv.checkModes.Store(true)
	}
	return readOnly
}

// acceptsStale reports whether the client knows that it is in read-only mode.
func (c *conn) acceptsStale() bool { return c.out.mode == modeReadOnly }
