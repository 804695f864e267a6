package jute

import (
	"bytes"
	"encoding/binary"
)

// NodeOp is a request about one znode, alone or in a multi. Op decides which fields are used.
type NodeOp struct {
	Op      Opcode
	Path    string
	Data    []byte // for creates and setData; aliases the input; nil means null
	ACL     []ACL  // for creates and setACL; nil means null
	Flags   int32  // for creates: the create mode
	TTL     int64  // for createTTL, in milliseconds
	Version int32  // for delete, setData, setACL and check: the expected version
	Watch   bool   // for exists, getData and getChildren: whether to set a watch
}

// Decode reads the request fields for the opcode in o.Op. It returns an error if they are
// incomplete.
func (o *NodeOp) Decode(d *Decoder) error {
	switch o.Op {
	// Decode a null path without an error, because ZooKeeper rejects it in these requests as an
	// invalid path, not as a malformed record.
	case OpSetData, OpSetACL, OpCheck:
		o.Path = d.NullString().S
	default:
		o.Path = d.String()
	}
	switch o.Op {
	case OpCreate, OpCreate2, OpCreateContainer, OpCreateTTL:
		o.Data, o.ACL, o.Flags = d.Buffer(), d.ACLs(), d.Int()
		if o.Op == OpCreateTTL {
			o.TTL = d.Long()
		}
	case OpDelete, OpCheck:
		o.Version = d.Int()
	case OpSetData:
		o.Data, o.Version = d.Buffer(), d.Int()
	case OpSetACL:
		o.ACL, o.Version = d.ACLs(), d.Int()
	case OpExists, OpGetData, OpGetChildren, OpGetChildren2:
		o.Watch = d.Bool()
	case OpGetACL, OpGetAllChildrenNumber:
	default:
		d.fail(ErrOp)
	}
	return d.err
}

// Append appends the encoded request fields for the opcode in o.Op.
func (o *NodeOp) Append(b []byte) []byte {
	b = AppendString(b, o.Path)
	switch o.Op {
	case OpCreate, OpCreate2, OpCreateContainer, OpCreateTTL:
		b = AppendInt(AppendACLs(AppendBuffer(b, o.Data), o.ACL), o.Flags)
		if o.Op == OpCreateTTL {
			b = AppendLong(b, o.TTL)
		}
	case OpDelete, OpCheck:
		b = AppendInt(b, o.Version)
	case OpSetData:
		b = AppendInt(AppendBuffer(b, o.Data), o.Version)
	case OpSetACL:
		b = AppendInt(AppendACLs(b, o.ACL), o.Version)
	case OpExists, OpGetData, OpGetChildren, OpGetChildren2:
		b = AppendBool(b, o.Watch)
	}
	return b
}

// MultiHeader precedes each operation in a multi request or reply. A final header with Done set
// terminates the list.
type MultiHeader struct {
	Op   Opcode
	Done bool
	Code Code
}

func (h *MultiHeader) Append(b []byte) []byte {
	return AppendInt(AppendBool(AppendInt(b, int32(h.Op)), h.Done), int32(h.Code))
}

func (h *MultiHeader) Decode(d *Decoder) error {
	h.Op, h.Done, h.Code = Opcode(d.Int()), d.Bool(), Code(d.Int())
	return d.err
}

// MultiEnd is the header that terminates the operations of a multi.
var MultiEnd = MultiHeader{Op: OpError, Done: true, Code: -1}

// Multi reads the operations of a multi request. It fails with ErrOp if the given filter rejects an
// opcode.
func (d *Decoder) Multi(allowed func(Opcode) bool) ([]NodeOp, error) {
	var ops []NodeOp
	for {
		var h MultiHeader
		_ = h.Decode(d) // d keeps the error
		switch {
		case d.err != nil:
			return nil, d.err
		case h.Done:
			return ops, nil
		case !allowed(h.Op):
			d.fail(ErrOp)
			return nil, d.err
		}
		op := NodeOp{Op: h.Op}
		if len(d.b) >= 4 && int32(binary.BigEndian.Uint32(d.b)) == -1 {
			d.fail(ErrNull) // within a multi, a null path makes the whole request malformed
		}
		if err := op.Decode(d); err != nil {
			return nil, err
		}
		ops = append(ops, op)
	}
}

// AppendMulti appends the operations of a multi request.
func AppendMulti(b []byte, ops []NodeOp) []byte {
	for i := range ops {
		h := MultiHeader{Op: ops[i].Op, Code: -1}
		b = ops[i].Append(h.Append(b))
	}
	return MultiEnd.Append(b)
}

// MultiWrites reports whether the opcode o is allowed in a multi request, ZooKeeper's transaction.
func MultiWrites(o Opcode) bool {
	switch o {
	case OpCreate, OpCreate2, OpCreateContainer, OpCreateTTL, OpDelete, OpSetData, OpCheck:
		return true
	}
	return false
}

// MultiReads reports whether the opcode o is allowed in a multiRead request, ZooKeeper's batch of
// reads.
func MultiReads(o Opcode) bool { return o == OpGetData || o == OpGetChildren }

// AuthRequest adds a credential to the connection.
type AuthRequest struct {
	Type   int32  // ignored
	Scheme string // empty if the client sent null
	Auth   []byte
}

func (r *AuthRequest) Decode(d *Decoder) error {
	r.Type, r.Scheme, r.Auth = d.Int(), d.NullString().S, d.Buffer()
	return d.err
}

func (r *AuthRequest) Append(b []byte) []byte {
	return AppendBuffer(AppendString(AppendInt(b, r.Type), r.Scheme), r.Auth)
}

// SetWatches restores a client's watches after it reconnects. None of its lists may be null on the
// wire.
type SetWatches struct {
	Since                 int64 // the last zxid that the client saw
	Data, Exist, Children []string
	// Persistent and Recursive list the paths of persistent watches. Only setWatches2 has them.
	Persistent, Recursive []string
}

// WatchParts decodes the watches of a setWatches request in batches, to limit memory use.
type WatchParts struct {
	Paths int // total number of paths in the request

	d     Decoder // stored by value, so that the caller's decoder does not escape
	since int64
	lists int // how many lists the record has
	list  int // index of the list being read
	left  int // paths remaining in that list
}

// NewWatchParts validates the body of a setWatches or setWatches2 request, and returns a reader for
// its watches. The boolean argument selects setWatches2.
func NewWatchParts(d *Decoder, two bool) (*WatchParts, error) {
	p := &WatchParts{lists: 3, list: -1}
	if two {
		p.lists = 5
	}
	all := *d
	all.Long()
	for range p.lists {
		n := all.count(4)
		if n < 0 {
			all.fail(ErrNull)
		}
		for i := 0; i < n && all.err == nil; i++ {
			if all.Buffer() == nil {
				all.fail(ErrNull)
			}
			p.Paths++
		}
	}
	if all.err != nil {
		return nil, all.err
	}
	p.since, p.d = d.Long(), *d
	return p, nil
}

// Own copies the remaining input, so that the caller may reuse its buffer.
func (p *WatchParts) Own() { p.d.b = bytes.Clone(p.d.b) }

// Next returns the next batch, with at most limit paths, and whether it is the last
// one.
func (p *WatchParts) Next(limit int) (part SetWatches, last bool) {
	part.Since = p.since
	lists := [...]*[]string{
		&part.Data,
		&part.Exist,
		&part.Children,
		&part.Persistent,
		&part.Recursive,
	}
	for {
		for p.left == 0 {
			p.list++
			if p.list == p.lists {
				return part, true
			}
			p.left = max(p.d.count(4), 0)
		}
		if limit == 0 {
			return part, false
		}
		l := lists[p.list]
		*l = append(*l, p.d.String())
		limit--
		p.left--
	}
}

// Append appends the record of setWatches, or of setWatches2.
func (r *SetWatches) Append(b []byte, two bool) []byte {
	b = AppendLong(b, r.Since)
	b = AppendStrings(AppendStrings(AppendStrings(b, r.Data), r.Exist), r.Children)
	if two {
		b = AppendStrings(AppendStrings(b, r.Persistent), r.Recursive)
	}
	return b
}

// The modes of addWatch.
const (
	AddPersistent int32 = 0
	AddRecursive  int32 = 1
)

// The types of watches in checkWatches and removeWatches.
const (
	WatchChildren   int32 = 1
	WatchData       int32 = 2
	WatchAny        int32 = 3
	WatchPersistent int32 = 4
	WatchRecursive  int32 = 5
)

// PathInt is the record of addWatch (with a mode), and of checkWatches and removeWatches (with a
// type).
type PathInt struct {
	Path  string
	Value int32
}

func (r *PathInt) Decode(d *Decoder) error {
	r.Path, r.Value = d.String(), d.Int()
	return d.err
}

func (r *PathInt) Append(b []byte) []byte { return AppendInt(AppendString(b, r.Path), r.Value) }

// ReconfigRequest requests a membership change. Members lists all servers of the new configuration.
// If it is null, Joining and Leaving modify the current configuration instead.
type ReconfigRequest struct {
	Joining, Leaving, Members NullString
	Version                   int64 // expected configuration version, or -1 for any
}

func (r *ReconfigRequest) Decode(d *Decoder) error {
	r.Joining, r.Leaving, r.Members = d.NullString(), d.NullString(), d.NullString()
	r.Version = d.Long()
	return d.err
}

func (r *ReconfigRequest) Append(b []byte) []byte {
	b = AppendNullString(AppendNullString(AppendNullString(b, r.Joining), r.Leaving), r.Members)
	return AppendLong(b, r.Version)
}
