package zkcompat

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// errMinority ends connections of clients that need a majority.
var errMinority = errors.New(
	"read-only mode: the client did not ask to be served without a majority",
)

// attach takes over an existing session. In read-only mode, and for a client that accepts it, that
// includes sessions that only a majority could move.
func (c *conn) attach(
	ctx context.Context, seen tiers.Zxid,
	id tiers.SessionID, password []byte, timeout time.Duration,
) (l tiers.Lease, err error) {
	if table, ok := c.srv.cfg.Sessions.(tiers.SeenSessions); ok {
		l, err = table.AttachSeen(ctx, seen, id, password, timeout, c.cut)
	} else {
		l, err = c.srv.cfg.Sessions.Attach(ctx, id, password, timeout, c.cut)
	}
	if table, ok := c.srv.cfg.Sessions.(tiers.ReadOnlySessions); ok &&
		errors.Is(err, tiers.ErrUnavailable) &&
		c.restricted() {
		return table.AttachReadOnly(ctx, id, password, timeout, c.cut)
	}
	return l, err
}

// restricted reports whether the client accepts read-only mode, and either the member is in that
// mode or no quorum has confirmed the session since the handshake.
//
// Only writes need to check this: tiers know the mode, and reads have Query.Local. Txns that were
// under way when the mode began are not affected.
func (c *conn) restricted() bool {
	return c.readOnly && (c.srv.cfg.ReadOnly() || guardOf(c).isReadOnly())
}

// refuses reports whether read-only mode refuses writes to path. Tiers that a minority may write to
// go on.
func (c *conn) refuses(path string) bool {
	return c.restricted() && !c.srv.cfg.Tier.Contract(rooted(path)).MinorityWritable
}

// refusesMulti reports whether read-only mode refuses a multi of these parts. Without parts it
// counts as a write to the root.
func (c *conn) refusesMulti(parts []jute.NodeOp) bool {
	for i := range parts {
		if c.refuses(parts[i].Path) {
			return true
		}
	}
	return len(parts) == 0 && c.refuses("/")
}

// notReadOnly answers a request that read-only mode refuses.
func (c *conn) notReadOnly(s *slot) error { return c.reply(s, jute.CodeNotReadOnly) }

// unservable returns why this member can do nothing for the client, so that it must look for
// another one.
func (c *conn) unservable() error {
	if c.srv.majorityOnly.Load() && !c.readOnly && c.srv.cfg.ReadOnly() {
		return errMinority
	}
	return c.srv.gone()
}
