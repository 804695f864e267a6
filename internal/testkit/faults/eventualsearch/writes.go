package eventualsearch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
)

const (
	// requestTimeout limits the requests that an agent forwards. A member responds within a second.
	requestTimeout = 1500 * time.Millisecond
	// A member stores its own writes of ephemeral znodes within ownFlush, and the writes of other
	// members within remoteFlush.
	ownFlush    = 51 * time.Millisecond
	remoteFlush = 1001 * time.Millisecond
)

// contents generates the data of writes, and recognizes it.
type contents struct {
	noise   []byte // does not compress
	maxData int
	issued  int // the number of the last write
}

func newContents(maxData int) contents {
	noise := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	return contents{noise: noise, maxData: maxData}
}

// next returns the number for a new write.
func (c *contents) next() int {
	c.issued++
	return c.issued
}

// padding returns the bytes that follow a write's number in its data.
func (c *contents) padding(number int) []byte {
	const stride = 7919 // a prime that exceeds maxData, so that adjacent writes share no bytes
	return c.noise[number*stride%(len(c.noise)-c.maxData):][:number*stride%c.maxData]
}

func (c *contents) encodeData(number int) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(number)), c.padding(number)...)
}

// decodeData returns the number of the write that has stored data, or false if there is none.
func (c *contents) decodeData(data []byte) (int, bool) {
	if len(data) < 4 {
		return 0, false
	}
	number := int(binary.BigEndian.Uint32(data))
	return number, bytes.Equal(data[4:], c.padding(number))
}

// encodeACL returns an ACL that permits everything, and has a second entry with the number.
func encodeACL(number int) []tiers.ACL {
	if number == 0 {
		return tiers.OpenACL
	}
	user := tiers.Identity{Scheme: "digest", ID: fmt.Sprint(number, ":hash")}
	return []tiers.ACL{tiers.OpenACL[0], {Perms: tiers.PermRead, Who: user}}
}

func decodeACL(acl []tiers.ACL) (int, bool) {
	number := 0
	if len(acl) == 2 {
		number, _ = strconv.Atoi(strings.TrimSuffix(acl[1].Who.ID, ":hash")) // compared below
	}
	return number, slices.Equal(acl, encodeACL(number))
}

func read(n *node, path string, want tiers.Want) (tiers.View, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return n.tier().Read(ctx, tiers.Query{Path: path, Want: want})
}

// readData is like readZnode, but omits the ACL.
func (s *search) readData(n *node, path string) (znode, error) {
	data, err := read(n, path, tiers.WantData)
	if errors.Is(err, tiers.ErrNoNode) {
		return znode{state: missing}, nil
	} else if err != nil {
		return znode{}, err
	}
	if len(data.Data) == 0 {
		return znode{implicit, data.Stat}, nil
	}
	number, valid := s.contents.decodeData(data.Data)
	if !valid {
		return znode{corrupt, data.Stat}, nil
	}
	return znode{state{data: number}, data.Stat}, nil
}

// readZnode returns what the running node n shows at a path.
func (s *search) readZnode(n *node, path string) (znode, error) {
	z, err := s.readData(n, path)
	if err != nil || z.data <= 0 {
		return z, err
	}
	v, err := read(n, path, tiers.WantACL)
	var valid bool
	z.acl, valid = decodeACL(v.ACL)
	if !valid {
		z.state = corrupt
	}
	return z, err
}

// shows reports whether the running node n shows the given state at the path of k.
func (s *search) shows(n *node, k *key, want state) bool {
	z, err := s.readZnode(n, k.path)
	return err == nil && z.state == want
}

// prepare returns the state of k at n, and reports whether a write at n would follow all earlier
// writes to k. If so, conflict reports whether n lacks the last of them.
func (s *search) prepare(k *key, n *node) (shown state, conflict, ok bool) {
	if k.frozen || n.process == nil {
		return missing, false, false
	}
	z, err := s.readZnode(n, k.path)
	if err != nil || z.state == implicit || z.state == corrupt {
		return missing, false, false
	}

	last := k.last()
	conflict = z.state != last.state
	// A member's own writes are in order, and so are those whose times no clock can confuse.
	replica := replicaFor(n, k.owner)
	sameMember := replica != nil && replica == last.replica
	ordered := sameMember || time.Since(last.at) > s.margin
	switch {
	case replica == nil:
		ok = k.settled() && ordered && !conflict // the write may go to another member than the read
	case !conflict && z.state != missing:
		ok = true
	case k.owner != nil:
		// A recreated ephemeral znode can lose to a concurrent delete at another member; see
		// "Conflicts on eventual routes" in docs/guarantees.md.
		ok = !conflict && (k.settled() && ordered || sameMember)
	case !conflict, k.ttl > 0:
		ok = ordered
	default:
		ok = ordered && s.conflicts && k.child == nil && len(s.byPath[k.path]) == 1
	}
	return z.state, conflict, ok
}

// put creates k at n, or changes its data. It reports whether the write has succeeded.
func (s *search) put(k *key, n *node) bool {
	shown, conflict, ok := s.prepare(k, n)
	if !ok {
		return false
	}
	result := state{data: s.contents.next(), acl: shown.acl}
	op := tiers.Op{Kind: tiers.OpSetData, Path: k.path, Data: s.contents.encodeData(result.data)}
	if shown == missing {
		if s.oneIn(4) {
			result.acl = result.data
		}
		op.Kind = tiers.OpCreate
		op.Mode = k.mode
		op.TTL = k.ttl
		op.ACL = encodeACL(result.acl)
	}
	return s.apply(k, n, op, result, conflict)
}

// delete deletes k at n, and reports whether that has succeeded.
func (s *search) delete(k *key, n *node) bool {
	shown, conflict, ok := s.prepare(k, n)
	if !ok || shown == missing {
		return false
	}
	if s.outlastsRetention && (conflict || k.conflicted) {
		return false // the tombstone could be discarded before it meets the conflicting write
	}
	return s.apply(k, n, tiers.Op{Kind: tiers.OpDelete, Path: k.path}, missing, conflict)
}

// setACL changes the ACL of k at n. The key must have no TTL, because this does not renew it. It
// reports whether the write has succeeded.
func (s *search) setACL(k *key, n *node) bool {
	shown, conflict, ok := s.prepare(k, n)
	if !ok || shown == missing {
		return false
	}
	result := state{data: shown.data, acl: s.contents.next()}
	op := tiers.Op{Kind: tiers.OpSetACL, Path: k.path, ACL: encodeACL(result.acl)}
	if !conflict && !k.conflicted {
		if !s.apply(k, n, op, result, false) {
			return false
		}
		s.checked.Add(aclChanges, 1)
		return true
	}

	// A setACL loses to a concurrent setData or delete, even an earlier one. It therefore belongs
	// before the write that n has missed, and matters only if that write is lost.
	missesOnlyLast := len(k.writes) == 2 && k.writes[0].state == shown
	if !missesOnlyLast || k.last().data == shown.data || k.conflicted || s.outlastsRetention {
		return false
	}
	if !s.apply(k, n, op, result, true) {
		return false
	}
	k.writes[1], k.writes[2] = k.writes[2], k.writes[1]
	k.frozen = true
	return true
}

// apply submits op at n, and records that it gives k the state result. It reports whether the write
// has succeeded.
func (s *search) apply(k *key, n *node, op tiers.Op, result state, conflict bool) bool {
	w, _, err := s.submit(n, k.owner, op)
	if err != nil && !w.uncertain {
		return false
	}
	w.state = result
	s.record(k, w)
	if w.holder == nil {
		k.frozen = true // an agent may repeat the write at another member
	}
	if conflict {
		k.conflicted = true
		k.interrupted = true
		s.checked.Add(conflicts, 1)
	}
	return err == nil
}

// replicaFor returns the replica to which n applies a write, for the session of owner unless that
// is nil. It returns nil if n forwards the write. An instance of a fleet attaches its sessions to
// any member.
func replicaFor(n *node, owner *client) tiers.Tier {
	if owner != nil && n.role == coord.Auto {
		return nil
	}
	return n.replica()
}

// submit sends op to n, for the session of owner unless that is nil. It returns the write without
// its state, and the name of a created znode.
func (s *search) submit(n *node, owner *client, op tiers.Op) (w write, path string, err error) {
	op.Version = tiers.AnyVersion
	return s.submitTxn(n, owner, tiers.Txn{Ops: []tiers.Op{op}})
}

// submitTxn is like submit, for a transaction with one operation. Calls may be concurrent.
func (s *search) submitTxn(n *node, owner *client, txn tiers.Txn) (w write, path string, err error) {
	if owner != nil {
		txn.Session = owner.lease.ID
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	w = write{at: time.Now(), node: n, replica: replicaFor(n, owner)}
	receipt, err := tiers.Do(ctx, cmp.Or(w.replica, n.process.tier), txn)
	if err == nil {
		path = receipt.Results[0].Path
	}

	// The write of a non-ephemeral znode is stored when it is acknowledged, unless its member has
	// warned of its disk.
	switch {
	case s.events.isBehind(n):
		w.storedAt = time.Now().Add(stallTime)
	case owner != nil:
		w.storedAt = time.Now().Add(ownFlush)
	}

	// Only a request that takes no time has certainly stayed within its node. Any other can fail
	// because it has been applied twice.
	if w.replica != nil && time.Since(w.at) == 0 {
		w.holder = n
	}
	w.uncertain = err != nil && (w.holder == nil || errors.Is(err, tiers.ErrUnknownOutcome))
	return w, path, err
}

// excuseLosses marks the writes as uncertain that may be lost if n crashes now, or loses its disk.
// A write that another member shows is not excused, but depends on that member from now on.
func (s *search) excuseLosses(n *node, diskLost bool) {
	others := slices.DeleteFunc(s.members(), func(m *node) bool { return m == n })
	for _, k := range s.keys {
		for i := 1; i < len(k.writes); i++ {
			w := &k.writes[i]
			stored := time.Now().After(w.storedAt)
			if w.uncertain || w.holder != nil && w.holder != n || stored && !diskLost {
				continue
			}

			// A member without the znode may have received neither its creation nor its deletion.
			holder := slices.IndexFunc(others, func(m *node) bool {
				return w.state != missing && s.shows(m, k, w.state)
			})
			if holder >= 0 {
				w.holder = others[holder]
				w.storedAt = time.Now().Add(remoteFlush)
				continue
			}
			k.markUncertain(w)
			if !stored {
				s.checked.Add(unflushedWrites, 1)
			}
		}
	}
}
