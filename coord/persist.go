package coord

import (
	"context"
	"encoding/json"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/coord/internal/membership"
)

// persistRetryInterval is the delay before a failed write of the cluster identity is retried.
const persistRetryInterval = 10 * time.Second

// meta returns this member's metadata for gossip.
func (m *member) meta() ([]byte, error) {
	return m.greeter.GossipMeta(membership.Role(m.cfg.Role), m.cfg.ClientAddress)
}

// number is this member's number in the cluster.
func (m *member) number() (uint32, bool) {
	if number, _, ok := m.strong.Number(); ok {
		return number, true
	}
	return m.affiliation.Number()
}

// stayAlive notes for the next start that the member ran.
func (m *member) stayAlive(ctx context.Context) {
	tick := time.NewTicker(datadir.AliveInterval)
	defer tick.Stop()
	for stopping := false; ; {
		if err := m.dir.RecordAlive(m.sessions.Guests()); err != nil {
			m.log.Warn("sessions may not survive a restart of this member", "err", err)
		}
		saveCheckpoint(m)
		if stopping {
			return
		}
		select {
		case <-ctx.Done():
			stopping = true
		case <-tick.C:
		}
	}
}

// tellCluster tells gossip which cluster this member belongs to or joins, and notes it in the
// directory once the member has its number.
func (m *member) tellCluster(ctx context.Context) {
	registered := m.strong.Registration()
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-registered:
			registered = nil
			again = m.settle()
		case <-again:
			again = m.settle()
		case <-m.agreement.Changed():
			again = m.settle()
		case <-m.affiliation.Changed():
			meta, err := m.meta()
			if err == nil {
				err = m.eventual.SetMeta(meta)
			}
			if err != nil {
				m.log.Warn("could not tell the others which cluster this member is of", "err", err)
			}
		}
	}
}

// settle has belonging note the member's number and settings; it returns when to try again, nil:
// not.
func (m *member) settle() (again <-chan time.Time) {
	number, _, ok := m.strong.Number()
	if !ok {
		return nil // all is noted once it is registered
	}
	now := m.agreement.Current()
	settings, err := json.Marshal(now)
	if err == nil {
		err = m.affiliation.Persist(m.strong.Key(), number, settings)
	}
	if err == nil {
		m.agreement.SetPersisted(now.Revision)
	} else {
		m.log.Warn("could not note which cluster this member belongs to; trying again", "err", err)
		return time.After(persistRetryInterval)
	}
	return nil
}
