package tree

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/testkit/heaptest"
	"github.com/strata-coord/strata/tiers"
)

// aclCostCase is a transaction whose ops store ACLs that contain the caller's login.
type aclCostCase struct {
	applied, pending, ops []tiers.Op
	free                  bool // the ACLs do not contain the login after all
}

func aclCostCases(n int) map[string]aclCostCase {
	one := func(op tiers.Op) []tiers.Op { return repeatOp(1, op) }
	heirsOf := func(parent string) []tiers.Op {
		return repeatOp(n, tiers.Op{Kind: tiers.OpCreate, Path: parent + "/#", Inherit: tiers.InheritOwned})
	}
	heirs := heirsOf("/p")
	children := repeatOp(n, tiers.Op{Kind: tiers.OpCreate, Path: "/p/#"})
	upserts := repeatOp(n, tiers.Op{Kind: tiers.OpSetData, Path: "/p/#", AutoCreate: inheritedAncestors})
	protect := one(tiers.Op{Kind: tiers.OpSetACL, Path: "/p", ACL: creatorACL})
	parent := one(tiers.Op{Kind: tiers.OpCreate, Path: "/q", ACL: creatorACL})
	setting := []tiers.Op{createSized(tiers.OwnPath, 0), createSized(aclinherit.Path, 0)}
	distinct := repeatOp(n, tiers.Op{Kind: tiers.OpCreate, Path: "/p/#"})
	for i, reader := range readers(n) {
		distinct[i].ACL = []tiers.ACL{creatorACL[0], reader}
	}
	return map[string]aclCostCase{
		"auth":          {ops: repeatOp(n, tiers.Op{Kind: tiers.OpCreate, Path: "/p/#", ACL: creatorACL})},
		"distinct ACLs": {ops: distinct},
		"setACL": {applied: children,
			ops: repeatOp(n, tiers.Op{Kind: tiers.OpSetACL, Path: "/p/#", ACL: creatorACL})},
		"existing parent": {applied: protect, ops: heirs},
		"changed parent":  {ops: slices.Concat(protect, heirs)},
		"created parent":  {ops: slices.Concat(parent, heirsOf("/q"))},
		"sequential parent": {ops: slices.Concat(one(tiers.Op{
			Kind: tiers.OpCreate, Path: "/p/s", Mode: tiers.PersistentSequential, ACL: creatorACL,
		}), heirsOf("/p/s0000000000"))},
		"pending change":  {pending: protect, ops: heirs},
		"pending parent":  {pending: parent, ops: heirsOf("/q")},
		"setting":         {applied: slices.Concat(setting, protect), ops: children},
		"created setting": {applied: protect, ops: slices.Concat(setting, children)},
		"upserts":         {applied: protect, ops: upserts},
		"upserts after deletes": {applied: slices.Concat(protect, children),
			ops: slices.Concat(repeatOp(n, deleteAny("/p/#")), upserts)},
		"ancestors": {applied: protect, ops: one(tiers.Op{
			Kind: tiers.OpCreate, Path: "/p" + strings.Repeat("/a", n), AutoCreate: inheritedAncestors,
		})},
		"entry for the creator": {ops: heirs, applied: one(tiers.Op{
			Kind: tiers.OpSetACL, Path: "/p", ACL: grantTo(tiers.PermCreate, tiers.Anyone),
		})},

		"open parent":      {free: true, applied: parent, ops: heirs},
		"no inheritance":   {free: true, applied: protect, ops: children},
		"existing upserts": {free: true, applied: slices.Concat(protect, children), ops: upserts},
		"deleted setting": {free: true, ops: children,
			applied: slices.Concat(setting, protect, one(deleteAny(aclinherit.Path)))},
	}
}

// admit estimates the growth of the case's transaction, as a member does.
func (c *aclCostCase) admit(t *testing.T, loginSize int) (r *costRig, growth int64, err error) {
	r = newCostRig(t)
	r.caller = []tiers.Identity{loginOfSize(loginSize)}
	if slices.ContainsFunc(slices.Concat(c.applied, c.ops),
		func(op tiers.Op) bool { return op.Path == aclinherit.Path }) {
		r.caller = append(r.caller, tiers.Identity{Scheme: "super"})
	}
	r.do(0, c.applied...)

	pending := new(PendingACLs)
	for _, ops := range [][]tiers.Op{c.pending, c.ops} {
		txn := &tiers.Txn{Caller: r.caller, Ops: ops}
		cost, ok := r.RoughACLCost(txn, pending)
		if !ok {
			cost, err = r.ACLCost(txn, pending)
		}
		pending.Add(cost)
		growth = MaxGrowth(txn) + cost.Growth
	}
	return r, growth, err
}

func TestACLCostMatchesGrowthOfFootprint(t *testing.T) {
	for _, loginSize := range []int{400, 40_000} {
		for name, c := range aclCostCases(50) {
			r, estimate, err := c.admit(t, loginSize)
			if err != nil {
				t.Fatalf("%s: ACLCost = %v, want success", name, err)
			}
			r.do(0, c.pending...)
			before := r.Footprint()
			r.do(0, c.ops...)
			actual := r.Footprint() - before

			low, high := actual*9/10, actual*5/4+maxAncestorFootprint
			if loginSize < smallACLBytes { // the rough cost omits interned ACLs and child sets
				low = min(actual/2, int64(50*loginSize))
			}
			if estimate < low || estimate > high+maxRoughACLBytes {
				t.Errorf("%s, with a login of %d bytes: estimated growth = %d, want about %d",
					name, loginSize, estimate, actual)
			}
		}
	}
}

func TestACLCostRefusesMoreThan64MiB(t *testing.T) {
	for n, want := range map[int]error{62: nil, 66: tiers.ErrTooLarge} {
		for name, c := range aclCostCases(n) {
			want := want
			if c.free {
				want = nil
			}
			if _, _, err := c.admit(t, 1<<20); !errors.Is(err, want) {
				t.Errorf("%s: ACLCost of %d znodes = %v, want %v", name, n, err, want)
			}
		}
	}
}

func TestWritesThatStoreNothingNewHaveNoGrowth(t *testing.T) {
	r := newCostRig(t)
	both := slices.Concat(creatorACL, grantTo(tiers.PermAll, bob))
	heir := tiers.Op{Kind: tiers.OpCreate, Path: "/p/a", ACL: tiers.OpenACL, Inherit: tiers.InheritOwned}
	r.do(0, tiers.Op{Kind: tiers.OpSetACL, Path: "/p", ACL: both}, heir)
	for name, ops := range map[string][]tiers.Op{
		"repeated create": {heir},
		"repeated setACL": {{Kind: tiers.OpSetACL, Path: "/p", ACL: both}},
		"revocation":      {{Kind: tiers.OpSetACL, Path: "/p", ACL: creatorACL}},
		"replacement":     {deleteAny(heir.Path), heir},
	} {
		txn := &tiers.Txn{Caller: r.caller, Ops: ops}
		cost, err := r.ACLCost(txn, new(PendingACLs))
		if growth := r.Growth(txn) + cost.Growth; err != nil || growth > 0 {
			t.Errorf("growth of a %s = %d, %v; want none", name, growth, err)
		}
	}
}

func TestPendingACLsLastUntilAllWritesAreApplied(t *testing.T) {
	costOf := func(size int) ACLCost {
		return ACLCost{large: map[string]*plannedACL{"/p": {size: size}}}
	}
	var p PendingACLs
	sizes := []int{2000, 9000, 3000}
	for _, size := range sizes {
		p.Add(costOf(size))
	}
	for _, size := range sizes {
		if a := p.get("/p"); p.empty() || a == nil || a.size != 9000 {
			t.Fatalf("pending ACL = %+v, want the largest", a)
		}
		p.Remove(costOf(size))
	}
	if !p.empty() || p.get("/p") != nil {
		t.Error("an ACL is pending after all writes were applied")
	}
}

func TestOverLimitDoesNotExpandLogins(t *testing.T) {
	for name, x := range map[string]struct{ entries, logins, loginSize int }{
		"many logins": {2000, 250, 10},
		"long login":  {100, 1, 500_000},
	} {
		txn := &tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: "/a"}}}
		for i := range x.entries {
			who := tiers.Identity{Scheme: "auth", ID: fmt.Sprint(i)}
			txn.Ops[0].ACL = append(txn.Ops[0].ACL, grantTo(tiers.PermAll, who)...)
		}
		for i := range x.logins {
			txn.Caller = append(txn.Caller, loginOfSize(x.loginSize+i))
		}
		var err error
		if n := heaptest.Allocated(func() { _, err = New().OverLimit(txn) }); n > 2<<20 {
			t.Errorf("%s: OverLimit allocates %d KiB, want at most 2 MiB", name, n>>10)
		}
		if !errors.Is(err, tiers.ErrInvalidACL) {
			t.Errorf("%s: OverLimit = %v, want ErrInvalidACL", name, err)
		}
	}
}

func TestCallersInOneRunInheritTheirOwnACLs(t *testing.T) {
	r := newCostRig(t)
	list := append(readers(10), grantTo(tiers.PermCreate, tiers.Anyone)...)
	r.do(0, tiers.Op{Kind: tiers.OpSetACL, Path: "/p", ACL: list})
	ops := repeatOp(2, tiers.Op{Kind: tiers.OpCreate, Path: "/p/#", Inherit: tiers.InheritOwned})
	r.ApplyBatch(1, &Batch{Origin: Origin{1, 1}, First: r.n + 1, Txns: []tiers.Txn{
		{Caller: []tiers.Identity{alice}, Ops: ops[:1]}, {Caller: []tiers.Identity{bob}, Ops: ops[1:]},
	}})
	if got := r.znode(ops[1].Path).acl.Entries; got[len(got)-1].Who != bob {
		t.Errorf("ACL of the second znode = %v, want a grant to its creator", got)
	}
}

func TestACLCostAcceptsInvalidPathsAndMissingParents(t *testing.T) {
	for _, path := range []string{"", "a", "/", "/a/b", "/missing-parent/b", "//"} {
		op := tiers.Op{Kind: tiers.OpCreate, Path: path, Inherit: tiers.InheritOwned}
		for _, op.AutoCreate = range []tiers.AutoCreate{{}, inheritedAncestors} {
			cost, err := New().ACLCost(&tiers.Txn{Ops: repeatOp(1, op)}, new(PendingACLs))
			if err != nil || cost.Growth != 0 {
				t.Errorf("ACLCost of a create of %q = %d, %v; want 0", path, cost.Growth, err)
			}
		}
	}
}
