package refusals

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// resendInterval is how often a member that has entries sends them again, which updates the
	// counts and reaches members that were down.
	resendInterval  = 10 * time.Second
	minSendInterval = 250 * time.Millisecond
	maxMessageBytes = 1 << 20
	maxMembers      = 256 // whose entries are stored
)

// message is the request of peerrpc.MethodRefusals. It replaces the sender's earlier entries.
type message struct {
	Member  string    `json:"member"`
	Sent    time.Time `json:"sent"` // lets the receiver correct for clock skew
	Entries []entry   `json:"entries"`
}

// Run passes this member's entries to broadcast until ctx is canceled. It sends nothing while there
// are none.
func (t *Table) Run(ctx context.Context, broadcast func(ctx context.Context, body []byte)) {
	var resend <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.added:
		case <-resend:
		}
		if body, ok := t.encode(); ok {
			broadcast(ctx, body)
			resend = time.After(resendInterval)
		}
		if retry.Sleep(ctx, minSendInterval) != nil {
			return
		}
	}
}

// encode returns the message for the other members, or false if there is nothing to send.
func (t *Table) encode() ([]byte, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune()
	own := t.entries[t.self]
	body, err := json.Marshal(message{Member: t.self, Sent: time.Now(), Entries: own})
	return body, err == nil && len(own) > 0
}

// Handle serves peerrpc.MethodRefusals.
func (t *Table) Handle(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	if len(body) > maxMessageBytes {
		return nil, &tiers.TooLargeError{Size: len(body), Limit: maxMessageBytes}
	}
	var m message
	if err := json.Unmarshal(body, &m); err != nil {
		return nil, fmt.Errorf("decode a member's refused requests: %w", err)
	}
	var list []entry
	for _, e := range m.Entries[:min(len(m.Entries), maxEntries)] {
		e.Last = time.Now().Add(min(e.Last.Sub(m.Sent), 0))
		e.Clients = e.Clients[:min(len(e.Clients), maxClients)]
		list, _ = merge(list, e)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if m.Member != t.self && (t.entries[m.Member] != nil || len(t.entries) < maxMembers) {
		t.entries[m.Member] = list
	}
	t.prune()
	return nil, nil
}
