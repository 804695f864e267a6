package tree

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/heaptest"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// costOps is the number of changes that each command of the cost matrix makes.
const costOps = 100

// costRig is a tree in which the state around /p can be enlarged.
type costRig struct {
	*Tree
	t      *testing.T
	n      uint64
	caller []tiers.Identity
}

func newCostRig(t *testing.T) *costRig {
	r := &costRig{Tree: New(), t: t, caller: []tiers.Identity{alice}}
	r.Raise(NewestLevel)
	r.do(0, createSized("/p", 0))
	return r
}

// failingOp makes a transaction roll back.
var failingOp = tiers.Op{Kind: tiers.OpCheck, Path: "/missing"}

// do applies one log entry. It must succeed unless it ends with failingOp.
func (r *costRig) do(session tiers.SessionID, ops ...tiers.Op) {
	r.t.Helper()
	r.n++
	_, err := r.Apply(1, Origin{1, 1}, r.n, &tiers.Txn{Session: session, Caller: r.caller, Ops: ops})
	if err != nil && !strings.Contains(err.Error(), failingOp.Path) {
		r.t.Fatalf("Apply = %.200v", err)
	}
	r.Checkpoint(r.n)
}

func (r *costRig) open(id tiers.SessionID) Expiry {
	r.do(id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second})
	return Expiry{id, r.Zxid()}
}

// repeatOp returns n copies of op, in whose paths "#" is replaced with the index.
func repeatOp(n int, op tiers.Op) []tiers.Op {
	if op.Version == 0 {
		op.Version = tiers.AnyVersion
	}
	if op.ACL == nil {
		op.ACL = tiers.OpenACL
	}
	ops := slices.Repeat([]tiers.Op{op}, n)
	for i := range ops {
		ops[i].Path = strings.Replace(op.Path, "#", fmt.Sprintf("%010d", i), 1)
	}
	return ops
}

// costCommand prepares a tree, and returns the command to measure.
type costCommand func(*costRig) func()

func costCommands() map[string]costCommand {
	each := func(kind tiers.OpKind, path string) []tiers.Op {
		return repeatOp(costOps, tiers.Op{Kind: kind, Path: path})
	}
	create := func(path string, op tiers.Op) []tiers.Op {
		op.Kind, op.Path = tiers.OpCreate, path
		return repeatOp(costOps, op)
	}
	multi := func(setup, ops []tiers.Op) costCommand {
		return func(r *costRig) func() {
			r.open(1)
			r.do(1, setup...)
			return func() { r.do(1, ops...) }
		}
	}
	singles := func(ops []tiers.Op) costCommand {
		return func(r *costRig) func() {
			r.open(1)
			return func() {
				for _, op := range ops {
					r.do(1, op)
				}
			}
		}
	}
	children := create("/p/#", tiers.Op{})
	heirs := create("/p/#", tiers.Op{Inherit: tiers.InheritShared})
	owned := tiers.Op{Mode: tiers.Ephemeral}
	closeSession := []tiers.Op{{Kind: tiers.OpCloseSession}}
	return map[string]costCommand{
		"create":         multi(nil, children),
		"inherit":        multi(nil, heirs),
		"auth":           multi(nil, create("/p/#", tiers.Op{ACL: creatorACL})),
		"ancestors":      multi(nil, create("/p/#/a", tiers.Op{AutoCreate: inheritedAncestors})),
		"rollback":       multi(nil, slices.Concat(heirs, []tiers.Op{failingOp})),
		"setData":        multi(nil, each(tiers.OpSetData, "/p")),
		"setACL":         multi(nil, each(tiers.OpSetACL, "/p")),
		"check":          multi(nil, each(tiers.OpCheck, "/p")),
		"get":            multi(nil, each(tiers.OpGet, "/p")),
		"delete":         multi(heirs, each(tiers.OpDelete, "/p/#")),
		"single creates": singles(children),
		"lock requests": singles(create("/p/#-lock-",
			tiers.Op{Mode: tiers.EphemeralSequential, Version: tiers.Implicit})),
		"close": multi(create("/p/#", owned), closeSession),
		"close nested": multi(
			slices.Concat(children, create("/p/#/owner", owned), create("/p/#.lock", owned)), closeSession),
		"expire": func(r *costRig) func() {
			var all []Expiry
			for i, op := range create("/p/#", owned) {
				all = append(all, r.open(tiers.SessionID(i+1)))
				r.do(all[i].Session, op)
			}
			return func() { r.Expire(1, all) }
		},
		"reap": func(r *costRig) func() {
			r.do(0, create("/p/#", tiers.Op{Mode: tiers.PersistentTTL, TTL: time.Millisecond})...)
			var all []Reaping
			for _, op := range children {
				all = append(all, Reaping{op.Path, r.Zxid()})
			}
			return func() { r.Reap(9, r.Zxid(), all) }
		},
		"graft": func(r *costRig) func() {
			g := new(Graft)
			for _, op := range children {
				g.Znodes = append(g.Znodes, Znode{Path: op.Path, ACL: op.ACL})
			}
			return func() { r.Graft(1, g) }
		},
	}
}

var (
	creatorACL         = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "auth"}}}
	inheritedAncestors = tiers.AutoCreate{Levels: tiers.MaxDepth, Inherit: tiers.InheritShared}
)

func loginOfSize(n int) tiers.Identity {
	return tiers.Identity{Scheme: "digest", ID: strings.Repeat("u", n) + ":h"}
}

// costDimensions returns functions that each enlarge the state in one or more dimensions.
func costDimensions() map[string]func(*costRig) {
	set := func(op tiers.Op) func(*costRig) {
		return func(r *costRig) { r.do(0, repeatOp(1, op)...) }
	}
	data := set(tiers.Op{Kind: tiers.OpSetData, Path: "/p", Data: make([]byte, 128<<10)})
	acl := set(tiers.Op{Kind: tiers.OpSetACL, Path: "/p", ACL: append(readers(990),
		tiers.ACL{Perms: tiers.PermAll, Who: alice},
		tiers.ACL{Perms: tiers.PermCreate, Who: bob}, // inheritance changes this entry
	)})
	versions := func(r *costRig) { // a write may copy the list of versions, but not their contents
		r.SetHistory(&History{Room: 128 << 20, Rules: []HistoryRule{{Prefix: "/p", Versions: 500}}})
		r.do(0, repeatOp(500, tiers.Op{Kind: tiers.OpSetData, Path: "/p"})...)
	}
	return map[string]func(*costRig){
		"data": data, "ACL": acl, "versions": versions,
		"login": func(r *costRig) { r.caller = append(r.caller, loginOfSize(64<<10)) },
		"siblings": func(r *costRig) {
			r.do(0, repeatOp(4000, tiers.Op{Kind: tiers.OpCreate, Path: "/p/x-lock-#"})...)
		},
		"quota": func(r *costRig) {
			for _, name := range []string{"", limitsName, statsName} {
				r.do(0, createSized(quotaRoot+"/p"+name, 128<<10))
			}
		},
		"versions, data and ACL": func(r *costRig) {
			versions(r)
			data(r)
			acl(r)
		},
		"data and ACL from a snapshot": func(r *costRig) {
			data(r)
			acl(r)
			r.Tree = loadTree(r.t, snapshotOf(r.t, r.Tree))
		},
	}
}

func TestCostIgnoresStoredState(t *testing.T) {
	const allowance = 3 << 19 // a third of copying the smallest enlarged part for each change
	for command, prepare := range costCommands() {
		small := heaptest.Allocated(prepare(newCostRig(t)))
		for dimension, enlarge := range costDimensions() {
			r := newCostRig(t)
			enlarge(r)
			if got := heaptest.Allocated(prepare(r)); got > small+allowance {
				t.Errorf("%s with large %s allocates %d KiB, want about %d KiB",
					command, dimension, got>>10, small>>10)
			}
		}
	}
}

func TestHeapStaysWithinFootprint(t *testing.T) {
	longtest.Slow(t)
	const allowance = 512 << 10 // for the empty tables and reused buffers
	longName := strings.Repeat("n", 32<<10)
	on := func(kind tiers.OpKind, path string) []tiers.Op {
		return repeatOp(costOps, tiers.Op{Kind: kind, Path: path})
	}
	workloads := map[string]func(*costRig){
		"large parents of deleted long names": func(r *costRig) {
			r.do(0, repeatOp(costOps, createSized("/p/#", 2000))...)
			r.do(0, on(tiers.OpCreate, "/p/#/"+longName)...)
			r.do(0, on(tiers.OpDelete, "/p/#/"+longName)...)
		},
		"listed and deleted long names": func(r *costRig) {
			r.do(0, on(tiers.OpCreate, "/p/#"+longName)...)
			r.lists["/p"].list()
			r.do(0, on(tiers.OpDelete, "/p/#"+longName)...)
		},
		"emptied large parents": func(r *costRig) {
			r.do(0, repeatOp(costOps, createSized("/p/#", 32<<10))...)
			r.do(0, on(tiers.OpCreate, "/p/#/child")...)
			r.do(0, on(tiers.OpSetData, "/p/#")...)
		},
		"dropped large versions": func(r *costRig) {
			r.SetHistory(&History{Room: 128 << 20, Rules: []HistoryRule{{Prefix: "/p", Versions: 1}}})
			r.do(0, repeatOp(costOps, createSized("/p/#", 32<<10))...)
			r.do(0, on(tiers.OpSetData, "/p/#")...)
			r.do(0, on(tiers.OpSetData, "/p/#")...)
		},
		"replaced large ACLs": func(r *costRig) {
			for i := range costOps {
				list := append(readers(200+i), tiers.OpenACL...)
				r.do(0, repeatOp(1, tiers.Op{Kind: tiers.OpSetACL, Path: "/p", ACL: list})...)
			}
		},
	}
	for name, prepare := range costCommands() {
		workloads[name] = func(r *costRig) {
			costDimensions()["versions, data and ACL"](r)
			prepare(r)()
		}
	}

	for name, run := range workloads {
		before := heaptest.Live()
		r := newCostRig(t)
		run(r)
		r.history.Reset(0) // it has its own limit
		if heap := heaptest.Live() - before; heap > r.Footprint()+allowance {
			t.Errorf("%s: the live heap is %d KiB, want at most the footprint of %d KiB",
				name, heap>>10, r.Footprint()>>10)
		}
	}
}

func TestSnapshotLoadSharesLargeACLs(t *testing.T) {
	r := newCostRig(t)
	r.caller = []tiers.Identity{loginOfSize(64 << 10)}
	create := createSized("/p/#", 2000)
	create.ACL = creatorACL
	r.do(0, repeatOp(costOps, create)...)

	before := heaptest.Live()
	loaded := loadTree(t, snapshotOf(t, r.Tree))
	if heap := heaptest.Live() - before; heap > 1<<20 {
		t.Errorf("the loaded tree takes %d KiB, want one copy of the ACL", heap>>10)
	}
	if got, want := loaded.Footprint(), r.Footprint(); got != want || got < costOps*64<<10 {
		t.Errorf("Footprint = %d, want %d, with the ACL of each znode", got, want)
	}
}

func TestLockRequestsListBoundedNames(t *testing.T) {
	d := newDriver(t)
	d.must(1, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second},
		createWithPath("/"+strings.Repeat("n", 100<<10)+"-lock-", tiers.EphemeralSequential))
	request := createWithPath("/x-lock-", tiers.EphemeralSequential)
	request.Version = tiers.Implicit
	listed := 0
	for _, r := range d.must(1, repeatOp(costOps, request)...).Results {
		if r.Queue != nil {
			listed += len(strings.Join(*r.Queue, ""))
		}
	}
	if listed == 0 || listed > 2<<20 {
		t.Errorf("the results list %d bytes of names, want about 1 MiB", listed)
	}
}
