package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// notifier sends commit notifications from the leader to its followers.
//
// A follower responds to its clients only after it has applied their transactions. However,
// hashicorp/raft sends a new commit index only with the next entry, or after CommitTimeout. To
// avoid that delay, the leader sends the equivalent of an empty AppendEntries request as soon as an
// entry commits. Raft allows such a request at any time. It names the index and term of the last
// committed entry, so a follower accepts it only if its log contains that entry. Notifications are
// not acknowledged. If one is lost, the next one or CommitTimeout makes up for it.
type notifier struct {
	*engine
	stored    *watermark           // index of the last stored log entry
	transport *transport.Transport // set before Raft starts
	wake      notify.Signal
	lagging   notify.Signal // set when replication to a follower has left entries unsent
	last      atomic.Pointer[notification]

	mu    sync.Mutex
	early *notification // newest notification whose entry is not stored yet; guarded by mu
}

func newNotifier(e *engine, stored *watermark) *notifier {
	return &notifier{engine: e, stored: stored, wake: notify.NewSignal(), lagging: notify.NewSignal()}
}

// notification announces a new commit index to the followers.
type notification struct {
	term        uint64 // the leader's term
	commitIndex uint64
	commitTerm  uint64 // term of the entry at commitIndex
	leader      string
	address     string // the leader's address
}

const notificationNumbers = 3*8 + 2

// append appends the encoded notification to b: term, commit index and commit term (8 bytes each),
// the length of the leader's name (2 bytes), the name and the address. Integers are big-endian.
func (x *notification) append(b []byte) []byte {
	for _, n := range []uint64{x.term, x.commitIndex, x.commitTerm} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(x.leader)))
	return append(append(b, x.leader...), x.address...)
}

var errNotification = errors.New("received a malformed commit notification from the leader")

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

// committed schedules a notification that l is committed. This member must be the leader of term.
func (n *notifier) committed(l *raft.Log, term uint64) {
	n.last.Store(
		&notification{
			term: term, commitIndex: l.Index, commitTerm: l.Term, leader: n.cfg.Name,
			address: n.cfg.Advertise,
		},
	)
	n.wake.Set()
}

// run sends the latest commit notification to all other members until ctx is canceled.
func (n *notifier) run(ctx context.Context) {
	for n.wake.Wait(ctx) == nil {
		body := n.last.Load().append(nil)
		for _, s := range n.configuration().Servers {
			if name := string(s.ID); name != n.cfg.Name {
				n.peers.Get(name).Send(methodCommitted, body)
			}
		}
	}
}

// wakeReplication appends an empty entry whenever replication to a follower has left entries
// unsent, until ctx is canceled. On an idle cluster, Raft would continue only after CommitTimeout.
func (n *notifier) wakeReplication(ctx context.Context) {
	for n.lagging.Wait(ctx) == nil {
		// Do not wait for the commit, which may itself depend on the lagging follower.
		if b, err := encode(&tree.Entry{At: n.cfg.Clock().UnixMilli()}, 0); err == nil {
			n.appendEntry(b)
		}
	}
}

// handle passes a commit notification to the local Raft instance. A notification can arrive before
// its entry if the other members formed a quorum without this one. It is then held until the entry
// is stored, and only the newest such notification is kept.
func (n *notifier) handle(body []byte) error {
	b, err := decodeNotification(body)
	if err != nil {
		return err
	}
	stored := n.stored.load()
	n.inject(b.upTo(stored))
	if stored >= b.commitIndex {
		return nil
	}
	n.mu.Lock()
	waits := n.early != nil
	n.early = b
	n.mu.Unlock()
	if !waits {
		n.stored.onReach(stored+1, n.entryStored)
	}
	return nil
}

// entryStored delivers the part of a held notification that the log now covers. It runs on Raft's
// goroutine after each write, until the log has reached the notification's entry.
func (n *notifier) entryStored() {
	n.mu.Lock()
	b, stored := n.early, n.stored.load()
	if stored >= b.commitIndex {
		n.early = nil
	}
	n.mu.Unlock()
	n.inject(b.upTo(stored))
	if stored < b.commitIndex {
		n.stored.onReach(stored+1, n.entryStored)
	}
}

// upTo limits a notification to a log that ends at the given index, so that a follower that stays
// behind the quorum still applies each entry when it arrives. Raft accepts the result only if that
// entry has the leader's term. The leader has then created it, so it precedes the committed one.
func (x *notification) upTo(index uint64) *notification {
	if index >= x.commitIndex {
		return x
	}
	limited := *x
	limited.commitIndex, limited.commitTerm = index, x.term
	return &limited
}

// inject delivers a commit notification to Raft as an empty AppendEntries request. It does not
// block.
func (n *notifier) inject(b *notification) {
	if b.term != n.raft.CurrentTerm() || n.raft.State() == raft.Leader ||
		b.commitIndex <= n.raft.CommitIndex() {
		return
	}
	leader := n.transport.EncodePeer(raft.ServerID(b.leader), raft.ServerAddress(b.address))
	rpc := raft.RPC{RespChan: make(chan raft.RPCResponse, 1), Command: &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(b.leader), Addr: leader,
		Term:              b.term,
		PrevLogEntry:      b.commitIndex,
		PrevLogTerm:       b.commitTerm,
		LeaderCommitIndex: b.commitIndex,
	}}
	n.transport.Offer(rpc)
}
