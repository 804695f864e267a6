package tree

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// opRunner applies transactions to a tree after passing them through the log encoding.
type opRunner struct {
	t    *testing.T
	tree *Tree
	n    uint64
}

func newOpRunner(t *testing.T, level Level) *opRunner {
	r := &opRunner{t: t, tree: New()}
	r.tree.Raise(level)
	return r
}

func (r *opRunner) apply(ops ...tiers.Op) (tiers.Receipt, error) {
	b, err := DecodeBatch(AppendBatch(nil, &Batch{Txns: []tiers.Txn{{Ops: ops}}}))
	if err != nil {
		r.t.Fatal(err)
	}
	r.n++
	return r.tree.Apply(1, Origin{1, 1}, r.n, &b.Txns[0])
}

func (r *opRunner) mustApply(ops ...tiers.Op) tiers.Receipt {
	r.t.Helper()
	receipt, err := r.apply(ops...)
	if err != nil {
		r.t.Fatal(err)
	}
	return receipt
}

func TestExtendedChecksCompareZxidsAndExistence(t *testing.T) {
	r := newOpRunner(t, Level3)
	private := []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}}
	created := r.mustApply(tiers.Op{Kind: tiers.OpCreate, Path: "/a", ACL: tiers.OpenACL},
		tiers.Op{Kind: tiers.OpCreate, Path: "/private", ACL: private}).Zxid
	modified := r.mustApply(tiers.Op{Kind: tiers.OpSetData, Path: "/a"}).Zxid
	for _, c := range []struct {
		kind tiers.OpKind
		path string
		zxid tiers.Zxid
		want error
	}{
		{tiers.OpCheckMzxid, "/a", modified, nil},
		{tiers.OpCheckMzxid, "/a", created, tiers.ErrBadVersion},
		{tiers.OpCheckMzxid, "/a", 0, tiers.ErrBadVersion},
		{tiers.OpCheckMzxid, "/b", 0, tiers.ErrNoNode},
		{tiers.OpCheckMzxid, "/private", created, tiers.ErrNoAuth},
		{tiers.OpCheckCzxid, "/a", created, nil},
		{tiers.OpCheckCzxid, "/a", modified, tiers.ErrBadVersion},
		{tiers.OpCheckMissing, "/b/c", 0, nil},
		{tiers.OpCheckMissing, "/private", 0, tiers.ErrNodeExists},
		{tiers.OpCheckMissing, "b", 0, tiers.ErrBadArguments},
		{tiers.OpGet, "/b", 0, nil},
		{tiers.OpGet, "/private", 0, tiers.ErrNoAuth},
		{tiers.OpGet, "/a/", 0, tiers.ErrBadArguments},
	} {
		op := tiers.Op{Kind: c.kind, Path: c.path, AsOf: c.zxid}
		_, predicted := r.tree.Predict(Origin{1, 1}, 0, &tiers.Txn{Ops: []tiers.Op{op}})
		if _, err := r.apply(op); !errors.Is(err, c.want) {
			t.Errorf("%v %s at %v = %v, want %v", c.kind, c.path, c.zxid, err, c.want)
		}
		if isConflict(c.want) != (predicted != nil) {
			t.Errorf("%v %s at %v: predicted %v, want %v", c.kind, c.path, c.zxid, predicted, c.want)
		}
	}
}

func TestTxnFailsIfItsReadsExceedMaxReadBytes(t *testing.T) {
	r := newOpRunner(t, Level3)
	r.mustApply(tiers.Op{Kind: tiers.OpCreate, Path: "/a", ACL: tiers.OpenACL,
		Data: make([]byte, 1<<20-len("/a"))})
	var ops []tiers.Op
	for range tiers.MaxReadBytes >> 20 {
		ops = append(ops, tiers.Op{Kind: tiers.OpGet, Path: "/a"})
	}
	r.mustApply(ops...)
	if _, err := r.apply(append(ops, ops[0])...); !errors.Is(err, tiers.ErrTooLarge) {
		t.Errorf("one get beyond the limit = %v, want ErrTooLarge", err)
	}
}

// The expected errors are those with which release 0.3.0 rejects an unknown op.
func TestExtendedOpsFailBelowFeatureLevel3(t *testing.T) {
	r := newOpRunner(t, Level2)
	for kind := tiers.OpGet; kind.IsExtended(); kind++ {
		for path, want := range map[string]error{
			"/": tiers.ErrBadArguments, tiers.OwnPath + "/a": tiers.ErrNoNode,
		} {
			if _, err := r.apply(tiers.Op{Kind: kind, Path: path}); !errors.Is(err, want) {
				t.Errorf("%v %s at level 2 = %v, want %v", kind, path, err, want)
			}
		}
	}
}
