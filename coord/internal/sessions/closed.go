package sessions

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// A session that no member knows continues when its client resumes it, because its host may have
// crashed. A close that the log does not record is therefore reported to the other members, which
// remember it in memory.

// maxClosedWords limits each generation of a closedSet.
const maxClosedWords = 1 << 16

// closedSet is a bounded set of session IDs. It is a sparse bitmap, because a member issues
// consecutive IDs. It retains at least the last maxClosedWords IDs, and up to 64 times as many.
type closedSet struct{ current, previous map[uint64]uint64 }

func wordAndBit(id tiers.SessionID) (word, bit uint64) {
	return uint64(id) / 64, 1 << (uint64(id) % 64)
}

func (c *closedSet) add(id tiers.SessionID) {
	if c.current == nil || len(c.current) == maxClosedWords {
		c.current, c.previous = make(map[uint64]uint64), c.current
	}
	word, bit := wordAndBit(id)
	c.current[word] |= bit
}

func (c *closedSet) has(id tiers.SessionID) bool {
	word, bit := wordAndBit(id)
	return (c.current[word]|c.previous[word])&bit != 0
}

// announceClose records that the session is closed, reports that to the other members, and then
// completes p. The report cannot confirm the close of a session that may own locks, so such a close
// does not wait for it.
func (m *Manager) announceClose(id tiers.SessionID, owns bool, p *tiers.Pending) {
	m.mu.Lock()
	m.closedIDs.add(id)
	m.mu.Unlock()
	done := func(majority bool) {
		r := lease.UnconfirmedClose()
		if majority {
			r.Zxid = m.cfg.Replicated.Zxid()
		}
		p.Complete(r, nil)
	}
	switch {
	case m.cfg.Peers == nil:
		done(!owns)
	case owns:
		m.cfg.Peers.ReportClosed(id, func(bool) {})
		done(false)
	default:
		m.cfg.Peers.ReportClosed(id, done)
	}
}

// closedElsewhere records another member's report of a closed session. If this member still hosts
// the session, it disconnects the holder and closes the session too. A session that may own locks is
// left to the log, because the reporter may not know that the client has reconnected here.
func (m *Manager) closedElsewhere(id tiers.SessionID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions[id]
	if s != nil && s.ownership.Owns() {
		return
	}
	m.closedIDs.add(id)
	if s != nil && !s.closing {
		s.closing = true
		disconnectHolder(m, s, tiers.ErrSessionExpired)
		m.enqueue(func() { m.closeSession(context.Background(), s) })
	}
}

// closedReport is the request of methodReportClosed.
type closedReport struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  tiers.SessionID
}

// ReportClosed implements Peers.
func (n *Network) ReportClosed(id tiers.SessionID, done func(majority bool)) {
	members, quorum := n.recipients()
	needed := int32(quorum)
	body, err := wire.Marshal(&closedReport{Session: id})
	if err != nil {
		n.log.Error("failed to encode the report of a closed session", "err", err)
	}
	if err != nil || len(members) == 0 {
		done(needed == 0)
		return
	}
	var responses, finished atomic.Int32
	finish := sync.OnceFunc(func() { done(responses.Load() >= needed) })
	timeout := time.AfterFunc(closeTimeout, finish)
	for _, x := range members {
		n.client(x).Go(methodReportClosed, body, func(_ []byte, err error) {
			enough := err == nil && responses.Add(1) == needed
			if last := int(finished.Add(1)) == len(members); enough || last {
				timeout.Stop()
				finish()
			}
		})
	}
}

// handleClosedReport returns the handler for the reports that ReportClosed sends.
func handleClosedReport(m *Manager) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
		var r closedReport
		if err := wire.Unmarshal(body, &r); err != nil {
			return nil, fmt.Errorf("malformed report of a closed session: %w", err)
		}
		m.closedElsewhere(r.Session)
		return nil, nil
	}
}
