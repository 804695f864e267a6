package protocol

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// mayThrottle reports whether rate limits may delay the transaction t. See tiers.Txn.Waits.
func mayThrottle(t *tiers.Txn) bool {
	creates := func(o tiers.Op) bool { return o.Kind == tiers.OpCreate }
	return t.Session == 0 || t.SessionGuard || slices.ContainsFunc(t.Ops, creates)
}

// EncodeTxn returns the wire form of t.
func EncodeTxn(t *tiers.Txn) Txn {
	x := Txn{
		Session: int64(t.Session), Request: uint64(t.Request), Caller: EncodeIdentities(t.Caller),
		Ops: make([]Op, len(t.Ops)), Note: t.Note, Shared: !t.Exclusive, Splittable: t.Splittable,
	}
	if mayThrottle(t) {
		x.Waits, x.Lines = t.Waits, !t.Waits && !t.Waited
	}
	for i := range t.Ops {
		o := &t.Ops[i]
		x.Ops[i] = Op{
			Kind: uint8(o.Kind), Path: o.Path, Data: o.Data, Mode: int32(o.Mode), TTL: int64(o.TTL),
			ACL: EncodeACL(o.ACL), Version: o.Version, Inherit: uint8(o.Inherit),
			AsOf: int64(o.AsOf), AutoLevels: uint32(o.AutoCreate.Levels),
			AutoInherit: uint8(o.AutoCreate.Inherit), AutoImplicit: o.AutoCreate.Implicit,
		}
	}
	return x
}

// Decode converts the record to a tiers.Txn. The transaction gets the given identities, which the
// server has authorized, rather than those that the agent claimed.
func (t *Txn) Decode(caller []tiers.Identity) tiers.Txn {
	x := tiers.Txn{
		Session: tiers.SessionID(t.Session), Request: tiers.RequestID(t.Request), Caller: caller,
		Ops: make([]tiers.Op, len(t.Ops)), Note: t.Note, Waits: t.Waits,
		Waited: !t.Waits && !t.Lines, Exclusive: !t.Shared, Splittable: t.Splittable,
	}
	for i := range t.Ops {
		o := &t.Ops[i]
		x.Ops[i] = tiers.Op{
			Kind: tiers.OpKind(o.Kind), Path: o.Path, Data: o.Data, Mode: tiers.CreateMode(o.Mode),
			TTL: time.Duration(o.TTL), ACL: DecodeACL(o.ACL), Version: o.Version,
			Inherit: tiers.Inheritance(o.Inherit), AsOf: tiers.Zxid(o.AsOf),
			AutoCreate: tiers.AutoCreate{
				Levels:  uint16(min(o.AutoLevels, tiers.MaxDepth)),
				Inherit: tiers.Inheritance(o.AutoInherit), Implicit: o.AutoImplicit,
			},
		}
	}
	return x
}

// Txn is the wire form of tiers.Txn.
type Txn struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Request  uint64
	Caller   []Identity
	Ops      []Op
	Note     string
	Trace    string // see sideband.WithTrace
	Waits    bool
	Lines    bool // the member may queue it if throttled: neither Waits nor Waited is set
	// Attachment, if not 0, is the attachment of Session whose holder submitted the write. Restart
	// is set if the holder has received the results of all its earlier writes, and continues even
	// if one was dropped.
	Attachment uint64
	Restart    bool
	// Shared negates tiers.Txn.Exclusive.
	Shared     bool
	Splittable bool
}

// Op is the wire form of tiers.Op.
type Op struct {
	_msgpack struct{} `msgpack:",as_array"`
	Kind     uint8
	Path     string
	Data     []byte
	Mode     int32
	TTL      int64 // nanoseconds
	ACL      []ACL
	Version  int32
	Inherit  uint8
	AsOf     int64

	// The fields of tiers.AutoCreate.
	AutoLevels   uint32
	AutoInherit  uint8
	AutoImplicit bool
}

// OutcomeQuery requests the outcome of a transaction.
type OutcomeQuery struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Request  uint64
	Sent     int64 // lower bound of the send time, in Unix milliseconds by a member's clock
	Settle   bool
	Password []byte // the session's password, which proves ownership
}

// Outcome is the response to an OutcomeQuery.
type Outcome struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Fate     uint8
	Write    WriteID
	Zxid     int64
	Path     string
	Op       int32
	Why      Failure // the cause, for tiers.FateFailed
	Version  int32   // see tiers.Outcome.Version
}
