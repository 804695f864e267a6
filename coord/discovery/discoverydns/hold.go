package discoverydns

import (
	"context"
	"errors"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/internal/retry"
)

// A query is answered in one or two steps. First, begin tries to answer from memory, without
// waiting. If that fails, the query is held: await waits for the catalog and the service, for
// at most holdTime. Only held queries count against maxHeld, so an outage does not affect the
// queries for services that are in memory.
//
// If the node reports that it cannot read a service, a UDP query fails without further delay,
// because a resolver is waiting. A TCP query is retried. HAProxy uses TCP and treats SERVFAIL like
// an empty service, so the manual's settings make it time out first, which keeps its servers.
const (
	// holdTime is how long a query waits for its service. Resolvers usually wait longer.
	holdTime = 2 * time.Second
	// holdRetryInterval is the pause after a held TCP query has failed to read its service.
	holdRetryInterval = 200 * time.Millisecond
	// maxHeld limits the held queries. Each has a goroutine and a response of at most 512 bytes.
	maxHeld = 4096
)

var errNoServices = errors.New("the node is still starting")

// begin returns the response to a query without waiting. If held is true, the response is
// incomplete: the caller must pass it to await, send it, and then call release.
func (s *Server) begin(q *dns.Msg, client clientConn) (m *reply, held bool) {
	m = s.newReply(q, client)
	if m.Rcode != dns.RcodeSuccess {
		return m, false
	}
	if err := s.ready(); err != nil {
		s.finish(m, err)
		return m, false
	}

	// An unknown name is held too, because the list of services may be about to change. If the list
	// is current, await returns immediately.
	err := s.fill(s.expired, m)
	if err != nil {
		if s.held.Add(1) <= maxHeld {
			return m, true
		}
		s.release()
	}
	s.finish(m, err)
	return m, false
}

// await completes the response to a held query. It returns within holdTime, and immediately if the
// server is closed.
func (s *Server) await(m *reply) {
	ctx, cancel := context.WithTimeout(s.ctx, holdTime)
	defer cancel()
	err := s.fill(ctx, m)
	tcp := m.client.LocalAddr().Network() != "udp"
	for tcp && isTransient(err) && retry.Sleep(ctx, holdRetryInterval) == nil {
		err = s.fill(ctx, m)
	}
	s.finish(m, err)
}

// release frees the capacity of a held query.
func (s *Server) release() { s.held.Add(-1) }

// isTransient reports whether another call of fill may succeed after the given result.
func isTransient(err error) bool {
	return err != nil && !errors.Is(err, catalog.ErrNoService) && !errors.Is(err, errAmbiguous) &&
		!errors.Is(err, discovery.ErrTooMany)
}

// awaitServices returns the server's catalog. If there is none yet, it waits until ctx is done.
func (s *Server) awaitServices(ctx context.Context) (*catalog.Catalog, error) {
	if services := s.services.Load(); services != nil {
		return services, nil
	}
	select {
	case <-s.hasServices:
		return s.services.Load(), nil
	case <-ctx.Done():
		return nil, errNoServices
	}
}
