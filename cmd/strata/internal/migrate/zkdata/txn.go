package zkdata

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

const (
	txnHeaderSize = 32 // session, cxid, zxid, time and type
	digestSize    = 12 // version and value
	digestVersion = 2
)

// zxidOf returns the zxid of an encoded transaction of at least txnHeaderSize bytes.
func zxidOf(txn []byte) tiers.Zxid { return tiers.Zxid(binary.BigEndian.Uint64(txn[12:])) }

// follows reports whether next can be the transaction after last.
func follows(last, next tiers.Zxid) bool {
	return next == last+1 || next>>32 > last>>32 && uint32(next) == 1
}

// replay applies the operations of one transaction to a tree. It tolerates changes that are already
// present, because ZooKeeper keeps applying writes while it takes a snapshot.
type replay struct {
	*Tree
	session tiers.SessionID
	zxid    tiers.Zxid
	time    int64
	// overflows has the child counters that this transaction takes past 2^31-1, by parent path.
	overflows map[string]int32
}

// apply applies an encoded transaction. After an error, the tree must be discarded.
func (t *Tree) apply(txn []byte) error {
	body := bytes.NewReader(txn)
	d := &decoder{r: body}
	r := replay{Tree: t, session: tiers.SessionID(d.int64())}
	d.int32() // the client's request number
	r.zxid, r.time = d.zxid(), d.int64()
	switch kind := d.kind(); kind {
	case jute.OpCreateSession:
		t.Sessions[r.session] = time.Duration(d.int32()) * time.Millisecond
	case jute.OpCloseSession:
		if body.Len() > 0 { // from 3.6, the transaction lists the ephemeral znodes
			r.closeSession(d, txn[txnHeaderSize:])
		}
		for path := range t.owned[r.session] {
			r.delete(path)
		}
		delete(t.Sessions, r.session)
	case jute.OpMulti:
		r.multi(d)
	default:
		r.op(kind, d)
	}
	t.Zxid, t.mismatch, t.verified = r.zxid, false, false
	if body.Len() == digestSize && d.int32() == digestVersion {
		// Releases that log digests stop a child counter at its maximum. They compute the digests as
		// if it had wrapped around, until no write is in flight.
		t.compareDigest(uint64(d.int64()))
		t.skewed = t.mismatch && (t.skewed || len(r.overflows) > 0)
		t.mismatch = t.mismatch && !t.skewed
	} else { // before 3.6, the counter wraps around
		for parent, creates := range r.overflows {
			r.countChild(parent, creates)
		}
	}
	if d.err != nil {
		return corruptf("transaction %v: %v", r.zxid, d.err)
	}
	return nil
}

// closeSession deletes the ephemeral znodes that a closeSession transaction lists. If ZooKeeper ran
// with closeSessionTxn.enabled=false, the body holds a digest instead of the list. A digest is too
// short to be mistaken for a list of two paths.
func (r *replay) closeSession(d *decoder, body []byte) {
	if len(body) != digestSize || binary.BigEndian.Uint32(body) != digestVersion {
		d.list(func() { r.delete(path(d)) })
	}
}

// multi applies all parts of a multi, or none if one of them is an error.
func (r *replay) multi(d *decoder) {
	type part struct {
		kind jute.Opcode
		body []byte
	}
	var parts []part
	d.list(func() { parts = append(parts, part{d.kind(), d.buffer()}) })
	if slices.ContainsFunc(parts, func(p part) bool { return p.kind == jute.OpError }) {
		return
	}
	for _, p := range parts {
		inner := &decoder{r: bytes.NewReader(p.body)}
		r.op(p.kind, inner)
		d.fail(inner.err)
	}
}

// path reads and validates a path. After an error it returns "", which no znode has.
func path(d *decoder) string {
	p := d.string()
	if !migration.ValidPath(p) {
		d.fail(corruptf("invalid path %.200q", p))
		return ""
	}
	return p
}

func (r *replay) op(kind jute.Opcode, d *decoder) {
	switch kind {
	case jute.OpCreate, jute.OpCreate2, jute.OpCreateContainer, jute.OpCreateTTL:
		r.create(kind, d)
	case jute.OpDelete, jute.OpDeleteContainer:
		p := path(d)
		r.expect(r.nodes[p] != nil, p, "does not exist")
		r.delete(p)
	case jute.OpSetData, jute.OpReconfig:
		p, data, version := path(d), d.buffer(), d.int32()
		old := r.nodes[p]
		r.expect(old != nil && isAtMostNext(old.version, version), p, "is missing or lacks earlier updates")
		r.update(p, func(n *node) { n.data, n.version, n.mzxid, n.mtime = data, version, r.zxid, r.time })
	case jute.OpSetACL:
		p, acl, version := path(d), d.acl(), d.int32()
		old := r.nodes[p]
		r.expect(old != nil && isAtMostNext(old.aversion, version), p, "is missing or lacks earlier updates")
		r.update(p, func(n *node) { n.acl, n.aversion = acl, version })
	case jute.OpCheck:
		d.string()
		d.int32()
	case jute.OpError:
		d.int32()
	default:
		d.fail(corruptf("unknown type %d", kind))
	}
}

func (r *replay) create(kind jute.Opcode, d *decoder) {
	p := path(d)
	n := &node{
		data: d.buffer(), acl: d.acl(),
		czxid: r.zxid, mzxid: r.zxid, pzxid: r.zxid, ctime: r.time, mtime: r.time,
	}
	if (kind == jute.OpCreate || kind == jute.OpCreate2) && d.bool() {
		n.owner = r.session
	}
	creates := d.int32()
	switch kind {
	case jute.OpCreateContainer:
		n.owner = containerOwner
	case jute.OpCreateTTL:
		n.owner = ttlOwner | tiers.SessionID(d.int64()&ttlMask)
	}
	if d.err != nil || p == "/" {
		return
	}
	old := r.nodes[tiers.ParentPath(p)]
	r.expect(old != nil, p, "has no parent")
	if old == nil {
		return
	}
	r.expect(r.nodes[p] == nil, p, "already exists")
	if creates < old.creates && creates-old.creates > 0 {
		if r.overflows == nil {
			r.overflows = make(map[string]int32)
		}
		r.overflows[tiers.ParentPath(p)] = creates
	} else {
		r.expect(creates-old.creates <= 1, p, "lacks earlier siblings")
		r.countChild(tiers.ParentPath(p), creates)
	}
	r.set(p, n)
}

// countChild updates a parent for the creation of a child that advances its counter to creates.
func (r *replay) countChild(parent string, creates int32) {
	r.update(parent, func(n *node) {
		if creates-n.creates > 0 { // the subtraction allows for counters that wrap around
			n.creates = creates
		}
		n.pzxid = max(n.pzxid, r.zxid)
	})
}

// isAtMostNext reports whether no version lies between old and version. Versions wrap around, and
// newer releases skip -1, which means "any version" in a request.
func isAtMostNext(old, version int32) bool { return version-old <= 1 || old == -2 && version == 0 }

func (r *replay) delete(p string) {
	if len(p) > 1 {
		r.update(tiers.ParentPath(p), func(parent *node) { parent.pzxid = max(parent.pzxid, r.zxid) })
		r.set(p, nil)
	}
}
