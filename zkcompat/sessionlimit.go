package zkcompat

import (
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

// clientOf describes a connection with the given credentials in the form that rate limits match
// against.
func clientOf(c *conn, caller []tiers.Identity) gate.Client {
	client := gate.Client{Address: c.remote, Session: int64(c.session())}
	for _, id := range caller {
		if id.Scheme == "tag" {
			client.Tag = id.ID
		} else if name := id.Name(); name != "" {
			client.Identities = append(client.Identities, name)
		}
	}
	return client
}

// countUsage counts the sessions and watches of the connected clients that match the filter.
// Host.Gate uses the counts to enforce session and watch limits.
func (s *Server) countUsage(of func(*gate.Client) bool) (sessions, watches int) {
	for _, c := range s.clients.list() {
		if c.session() == 0 {
			continue
		}
		if client := clientOf(c, c.Identities()); of(&client) {
			sessions++
			watches += s.host.WatchesOf(c)
		}
	}
	return sessions, watches
}

// sessionLimitPollInterval is how often a client that is waiting for a session rechecks the session
// limit. It is long because thousands of clients may be waiting.
const sessionLimitPollInterval = 500 * time.Millisecond

// errSessionLimit closes a connection whose handshake timed out while waiting for the session
// limit.
var errSessionLimit = errors.New("session limit reached")

// awaitSession delays a handshake until the limits allow the client a new session. A rejection
// would make clients either give up or retry immediately, so the response is withheld until the
// client times out or the handshake timeout has almost passed. The client then tries the next
// server.
//
// The caller must release the returned ticket once the session is open. The ticket is nil if no
// limit applies.
func (s *Server) awaitSession(c *conn) (*gate.Ticket, error) {
	late := c.since.Add(s.cfg.HandshakeTimeout * 9 / 10)
	t := gate.NewPass(clientOf(c, c.Identities())).Ask(s.host.Gate,
		&gate.Request{Op: jute.OpCreateSession}, time.Now(), time.Until(late))
	if t == nil || t.Try(time.Now()) {
		return t, nil
	}
	if s.logLimiter.allow("held", t.By()) {
		s.cfg.Logger.Info("session limit reached; delaying new ZooKeeper clients", "limit", t.By(),
			"client", c.remoteAddr())
	}
	for !t.Try(time.Now()) {
		err := c.closeReason()
		switch {
		case err != nil:
		case c.event.hungUp.Load():
			err = errGone
		case !time.Now().Before(late):
			err = errSessionLimit
		}
		if err != nil {
			t.Done(time.Now(), 0)
			return nil, err
		}
		// A closing server sets closeReason.
		_ = retry.Sleep(s.ctx, min(sessionLimitPollInterval, time.Until(late)))
	}
	return t, nil
}
