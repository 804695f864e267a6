package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// notifier tells the followers of commits.
//
// A follower answers its clients when it has applied their txns, but hashicorp/raft tells it of a
// commit only with the next entry, or after CommitTimeout when there is none. A commit notification
// closes that gap: as soon as an entry is committed the leader sends the followers an AppendEntries
// without entries that carries the commit index. It is a message that Raft allows the leader to
// send at any time: it names the last committed entry with its term, so a follower takes it only if
// its log has that entry. Notifications are not answered, and one may be lost: the next one, or
// CommitTimeout, makes up for it.
type notifier struct {
	*engine
	stored    *watermark           // raft's index of what the log has
	transport *transport.Transport // set before raft starts
	wake      notify.Signal
	last      atomic.Pointer[notification]

	mu    sync.Mutex
	early *notification // guarded by mu; the newest one that has overtaken its entry; nil: none
}

func newNotifier(e *engine, stored *watermark) *notifier {
	return &notifier{engine: e, stored: stored, wake: notify.NewSignal()}
}

// notification tells followers of a commit.
type notification struct {
	term        uint64 // of the leader
	commitIndex uint64
	commitTerm  uint64 // of the entry at commitIndex
	leader      string
	address     string // of the leader
}

const notificationNumbers = 3*8 + 2

// append encodes: term, commit index and its term in 8 bytes each, the length of the leader's name
// in 2, all big-endian, the name, the address.
func (x *notification) append(b []byte) []byte {
	for _, n := range []uint64{x.term, x.commitIndex, x.commitTerm} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(x.leader)))
	return append(append(b, x.leader...), x.address...)
}

var errNotification = errors.New("malformed commit notification")

func decodeNotification(b []byte) (x *notification, err error) {
	if len(b) < notificationNumbers {
		return nil, errNotification
	}
	x = &notification{
		term: binary.BigEndian.Uint64(b), commitIndex: binary.BigEndian.Uint64(b[8:]),
		commitTerm: binary.BigEndian.Uint64(b[16:]),
	}
	n, names := int(binary.BigEndian.Uint16(b[24:])), b[notificationNumbers:]
	if n > len(names) {
		return nil, errNotification
	}
	x.leader, x.address = string(names[:n]), string(names[n:])
	return x, nil
}

// committed tells the followers of an entry that is committed, if this member leads in that term.
func (n *notifier) committed(l *raft.Log, term uint64) {
	n.last.Store(
		&notification{
			term: term, commitIndex: l.Index, commitTerm: l.Term, leader: n.cfg.Name,
			address: n.cfg.Advertise,
		},
	)
	n.wake.Set()
}

// run sends the latest notification to the other members until ctx ends.
func (n *notifier) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
		}
		body := n.last.Load().append(nil)
		for _, s := range n.configuration().Servers {
			if name := string(s.ID); name != n.cfg.Name {
				n.peers.Get(name).Tell(methodCommitted, body)
			}
		}
	}
}

// handle hands a notification to this member's raft. One that has overtaken its entry, as the other
// members were a majority without this one, waits for that; of several only the newest does.
func (n *notifier) handle(body []byte) error {
	b, err := decodeNotification(body)
	if err != nil {
		return err
	}
	if n.stored.load() >= b.commitIndex {
		n.inject(b)
		return nil
	}
	n.mu.Lock()
	waits := n.early != nil
	n.early = b
	n.mu.Unlock()
	if !waits {
		n.stored.onReach(b.commitIndex, n.entryStored)
	}
	return nil
}

// entryStored is called, by raft, when the entry of a notification that waited is stored.
func (n *notifier) entryStored() {
	n.mu.Lock()
	b := n.early
	if n.stored.load() >= b.commitIndex {
		n.early = nil
		n.mu.Unlock()
		n.inject(b)
		return
	}
	n.mu.Unlock()
	n.stored.onReach(b.commitIndex, n.entryStored)
}

// inject gives raft the notification as the message that it is. It does not wait.
func (n *notifier) inject(b *notification) {
	if b.term != n.raft.CurrentTerm() || n.raft.State() != raft.Follower ||
		b.commitIndex <= n.raft.CommitIndex() {
		return
	}
	leader := n.transport.EncodePeer(raft.ServerID(b.leader), raft.ServerAddress(b.address))
	rpc := raft.RPC{RespChan: make(chan raft.RPCResponse, 1), Command: &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(b.leader), Addr: leader,
		},
		Term:              b.term,
		PrevLogEntry:      b.commitIndex,
		PrevLogTerm:       b.commitTerm,
		LeaderCommitIndex: b.commitIndex,
	}}
	n.transport.Offer(rpc)
}
