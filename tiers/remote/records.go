package remote

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// The records of the protocol. They may grow at their ends; see internal/wire.

type identity struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Scheme, ID string
}

type acl struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Perms      int32
	Scheme, ID string
}

// query is a tiers.Query, and the place of a Follow.
type query struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string
	Want     uint8
	Session  int64
	Caller   []identity
	Fresh    bool
	Local    bool
	AtLeast  int64
	Prefix   bool
	Watch    watchSpec
	After    uint64 // of a Follow: the request that it comes behind; 0: none
	Revision int64
	Trace    string // see tiers.WithTrace
	Waits    bool
}

// watchSpec arms a watch. Each has a number of the agent's choosing, by which its events name it.
type watchSpec struct {
	_msgpack      struct{} `msgpack:",as_array"`
	Number        uint64   // 0: no watch
	Scope         uint8
	Rearm         bool
	Since         int64
	ExpectMissing bool
	// Replaces is the number of the same watch from before, which is removed when this one is
	// armed.
	Replaces uint64
}

type txn struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Request  uint64
	Caller   []identity
	Ops      []op
	Note     string
	Trace    string // see tiers.WithTrace
	Waits    bool
	Lines    bool // neither tiers.Txn.Waits nor Waited
}

type op struct {
	_msgpack struct{} `msgpack:",as_array"`
	Kind     uint8
	Path     string
	Data     []byte
	Mode     int32
	TTL      int64 // nanoseconds
	ACL      []acl
	Version  int32
}

type stat struct {
	_msgpack                          struct{} `msgpack:",as_array"`
	Czxid, Mzxid, Pzxid, Ctime, Mtime int64
	Version, Cversion, Aversion       int32
	EphemeralOwner                    int64
	DataLength, NumChildren           int32
}

type view struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Zxid      int64
	Staleness int64 // nanoseconds
	Data      []byte
	Children  []string
	Count     int32
	ACL       []acl
	Stat      stat
	Armed     bool
	History   []revision
	Losses    lossList
}

// revision is a tiers.Revision.
type revision struct {
	_msgpack struct{} `msgpack:",as_array"`
	Number   int64
	Zxid     int64
	Time     int64 // milliseconds since the Unix epoch
	Who      []identity
	Member   string
	Note     string
	Size     int64
	Deleted  bool
}

type result struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string
	Stat     stat
	Err      failure
}

type writeID struct {
	_msgpack            struct{} `msgpack:",as_array"`
	Member, Incarnation uint32
	Number              uint64
}

// answer answers reads and txns.
type answer struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      failure
	Zxid     int64
	Write    writeID
	View     view
	Results  []result
	Safe     safety // of the txn's session
}

// safety says for how long a session will not end by itself, counted from when the request that is
// answered reached the member. An agent counts from when it was sent, which is earlier.
type safety struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Owns      bool     // else nothing is at stake
	For       int64    // nanoseconds; may be negative
	Certainty certainty
}

type event struct {
	_msgpack struct{} `msgpack:",as_array"`
	Watches  []uint64
	Type     int32
	Path     string
	Zxid     int64
	ACL      []acl
	Data     []byte
}

// hello is an agent's first request; welcome its answer.
type hello struct {
	_msgpack struct{} `msgpack:",as_array"`
	Release  string
	Pieces   bool // the agent has another connection, and reads pieces of large values on this one
}

type welcome struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      failure
	Member   string
	Members  []string // where agents find the members of the cluster
	Paths    []contract
	Alone    bool  // no majority is in reach of this member
	Now      int64 // the member's clock: milliseconds since the Unix epoch
	Zxid     int64
	Cluster  string // that the member belongs to; empty: it does not know yet
	Relayed  bool   // the agent comes by way of a relay
	MaxTxn   int    // the most data that a txn may have, in bytes; 0: not known
	Cut      bool   // Alone, of a member that also tells when that changes: see whereabouts
	Leads    bool   // this member does
	From     string // the address that the agent comes from, as the member sees it
	WriteIDs bool   // the member can look up qualified write IDs by xid
	Replaced string // sent by a relay: the cluster that it used before it adopted Cluster
}

// contract is that of Prefix and all below it that no longer prefix has.
type contract struct {
	_msgpack            struct{} `msgpack:",as_array"`
	Prefix              string
	Tier                string
	Linearizable        bool
	MaxStaleness        int64 // nanoseconds
	Conditional         bool
	Multi               bool
	Sequential          bool
	SequentialPerMember bool
	Ephemeral           bool
	Expiring            bool
	ACLs                bool
	ReplicatedZxids     bool
	MinorityWritable    bool
	Histories           bool
}

// attach opens a session, if it has no password, or attaches one.
type attach struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Password []byte
	Timeout  int64 // nanoseconds
	Seen     int64 // the zxid that its holder has seen; 0: not known
	Counts   bool  // limits count it, and may refuse to open it: the agent then asks again
}

// closing ends a session. A member that does not know the attachment attaches the session first.
type closing struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Attachment uint64
	Lease      attach
}

// attached answers attach. The number of the request names the attachment.
type attached struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      failure
	Session  int64
	Password []byte
	Timeout  int64 // nanoseconds
	Safe     safety
}

// touched answers the sessions of a kindTouch, in their order.
type touched struct {
	_msgpack struct{} `msgpack:",as_array"`
	Safe     []safety
}

// outcomeQuery asks what became of a txn; outcome answers.
type outcomeQuery struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Request  uint64
	Sent     int64 // milliseconds since the Unix epoch, by a member's clock: it was sent later
	Settle   bool
	Password []byte // of the session
}

type outcome struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      failure
	Fate     uint8
	Write    writeID
	Zxid     int64
	Path     string
	Op       int32
	Why      failure // of tiers.FateFailed
	Version  int32   // see tiers.Outcome.Version; not sent by 0.2.0
}

func identitiesOf(ids []tiers.Identity) (to []identity) {
	for _, id := range ids {
		to = append(to, identity{Scheme: id.Scheme, ID: id.ID})
	}
	return to
}

func aclOf(list []tiers.ACL) (to []acl) {
	for _, a := range list {
		to = append(to, acl{Perms: int32(a.Perms), Scheme: a.Who.Scheme, ID: a.Who.ID})
	}
	return to
}

func toACL(list []acl) (to []tiers.ACL) {
	for _, a := range list {
		to = append(to, tiers.ACL{
			Perms: tiers.Perm(a.Perms), Who: tiers.Identity{Scheme: a.Scheme, ID: a.ID},
		})
	}
	return to
}

func statOf(s *tiers.Stat) stat {
	return stat{
		Czxid: int64(s.Czxid), Mzxid: int64(s.Mzxid), Pzxid: int64(s.Pzxid), Ctime: s.Ctime,
		Mtime: s.Mtime, Version: s.Version, Cversion: s.Cversion, Aversion: s.Aversion,
		EphemeralOwner: int64(s.EphemeralOwner), DataLength: s.DataLength,
		NumChildren: s.NumChildren,
	}
}

func (s *stat) stat() tiers.Stat {
	return tiers.Stat{
		Czxid: tiers.Zxid(s.Czxid), Mzxid: tiers.Zxid(s.Mzxid), Pzxid: tiers.Zxid(s.Pzxid),
		Ctime: s.Ctime, Mtime: s.Mtime, Version: s.Version, Cversion: s.Cversion,
		Aversion: s.Aversion, EphemeralOwner: tiers.SessionID(s.EphemeralOwner),
		DataLength: s.DataLength, NumChildren: s.NumChildren,
	}
}

func viewOf(v *tiers.View) view {
	return view{
		Zxid: int64(v.Zxid), Staleness: int64(v.Staleness), Data: v.Data, Children: v.Children,
		Count: v.Count, ACL: aclOf(v.ACL), Stat: statOf(&v.Stat), Armed: v.Armed,
		History: historyOf(v.History), Losses: encodeLosses(v.Losses),
	}
}

func historyOf(list []tiers.Revision) (to []revision) {
	for i := range list {
		r := &list[i]
		to = append(to, revision{
			Number: r.Number, Zxid: int64(r.Zxid), Time: r.Time.UnixMilli(),
			Who: identitiesOf(r.Who), Member: r.Member, Note: r.Note, Size: int64(r.Size),
			Deleted: r.Deleted,
		})
	}
	return to
}

func toHistory(list []revision) (to []tiers.Revision) {
	for i := range list {
		r := &list[i]
		x := tiers.Revision{
			Number: r.Number, Zxid: tiers.Zxid(r.Zxid), Time: time.UnixMilli(r.Time),
			Member: r.Member, Note: r.Note, Size: int(r.Size), Deleted: r.Deleted,
		}
		for _, id := range r.Who {
			x.Who = append(x.Who, tiers.Identity{Scheme: id.Scheme, ID: id.ID})
		}
		to = append(to, x)
	}
	return to
}

func (v *view) view() tiers.View {
	return tiers.View{
		Zxid: tiers.Zxid(v.Zxid), Staleness: time.Duration(v.Staleness), Data: v.Data,
		Children: v.Children, Count: v.Count, ACL: toACL(v.ACL), Stat: v.Stat.stat(),
		Armed: v.Armed, History: toHistory(v.History), Losses: v.Losses.decode(),
	}
}

func writeOf(w tiers.WriteID) writeID {
	return writeID{Member: w.Member, Incarnation: w.Incarnation, Number: w.Number}
}

func (w *writeID) write() tiers.WriteID {
	return tiers.WriteID{Member: w.Member, Incarnation: w.Incarnation, Number: w.Number}
}

func queryOf(q *tiers.Query) query {
	return query{
		Path: q.Path, Want: uint8(q.Want), Session: int64(q.Session),
		Caller: identitiesOf(q.Caller), Fresh: q.Fresh, Local: q.Local, AtLeast: int64(q.AtLeast),
		Prefix: q.Prefix, Revision: q.Revision, Waits: q.Waits,
	}
}

func (q *query) query(caller []tiers.Identity) tiers.Query {
	return tiers.Query{
		Path: q.Path, Want: tiers.Want(q.Want), Session: tiers.SessionID(q.Session),
		Caller: caller, Fresh: q.Fresh, Local: q.Local, AtLeast: tiers.Zxid(q.AtLeast),
		Prefix: q.Prefix, Revision: q.Revision, Waits: q.Waits,
	}
}

// mayWait tells whether limits may hold a txn back: see tiers.Txn.Waits.
func mayWait(t *tiers.Txn) bool {
	creates := func(o tiers.Op) bool { return o.Kind == tiers.OpCreate }
	return t.Session == 0 || slices.ContainsFunc(t.Ops, creates)
}

func txnOf(t *tiers.Txn) txn {
	x := txn{
		Session: int64(t.Session), Request: uint64(t.Request), Caller: identitiesOf(t.Caller),
		Ops: make([]op, len(t.Ops)), Note: t.Note,
	}
	if mayWait(t) {
		x.Waits, x.Lines = t.Waits, !t.Waits && !t.Waited
	}
	for i := range t.Ops {
		o := &t.Ops[i]
		x.Ops[i] = op{
			Kind: uint8(o.Kind), Path: o.Path, Data: o.Data, Mode: int32(o.Mode), TTL: int64(o.TTL),
			ACL: aclOf(o.ACL), Version: o.Version,
		}
	}
	return x
}

func (t *txn) txn(caller []tiers.Identity) tiers.Txn {
	x := tiers.Txn{
		Session: tiers.SessionID(t.Session), Request: tiers.RequestID(t.Request), Caller: caller,
		Ops: make([]tiers.Op, len(t.Ops)), Note: t.Note, Waits: t.Waits,
		Waited: !t.Waits && !t.Lines,
	}
	for i := range t.Ops {
		o := &t.Ops[i]
		x.Ops[i] = tiers.Op{
			Kind: tiers.OpKind(o.Kind), Path: o.Path, Data: o.Data, Mode: tiers.CreateMode(o.Mode),
			TTL: time.Duration(o.TTL), ACL: toACL(o.ACL), Version: o.Version,
		}
	}
	return x
}

func answerOf(r *tiers.Receipt, err error) answer {
	a := answer{
		Err: failureOf(err), Zxid: int64(r.Zxid), Write: writeOf(r.Write), View: viewOf(&r.View),
		Results: make([]result, len(r.Results)),
	}
	for i := range r.Results {
		x := &r.Results[i]
		a.Results[i] = result{Path: x.Path, Stat: statOf(&x.Stat), Err: failureOf(x.Err)}
	}
	return a
}

func (a *answer) receipt() (tiers.Receipt, error) {
	r := tiers.Receipt{Zxid: tiers.Zxid(a.Zxid), Write: a.Write.write(), View: a.View.view()}
	for i := range a.Results {
		x := &a.Results[i]
		r.Results = append(r.Results, tiers.Result{
			Path: x.Path, Stat: x.Stat.stat(), Err: x.Err.error(),
		})
	}
	return r, a.Err.error()
}

func contractOf(prefix string, c *tiers.Contract) contract {
	return contract{
		Prefix: prefix, Tier: c.Tier, Linearizable: c.Linearizable,
		MaxStaleness: int64(c.MaxStaleness), Conditional: c.Conditional, Multi: c.Multi,
		Sequential: c.Sequential, SequentialPerMember: c.SequentialPerMember,
		Ephemeral: c.Ephemeral, Expiring: c.Expiring, ACLs: c.ACLs,
		ReplicatedZxids: c.ReplicatedZxids, MinorityWritable: c.MinorityWritable,
		Histories: c.Histories,
	}
}

func (c *contract) contract() tiers.Contract {
	return tiers.Contract{
		Tier: c.Tier, Linearizable: c.Linearizable, MaxStaleness: time.Duration(c.MaxStaleness),
		Conditional: c.Conditional, Multi: c.Multi, Sequential: c.Sequential,
		SequentialPerMember: c.SequentialPerMember, Ephemeral: c.Ephemeral, Expiring: c.Expiring,
		ACLs: c.ACLs, ReplicatedZxids: c.ReplicatedZxids, MinorityWritable: c.MinorityWritable,
		Histories: c.Histories,
	}
}
