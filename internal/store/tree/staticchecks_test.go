package tree

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Refusal rejects an operation that is invalid in any state, unless a state-dependent error could
// take precedence.
func TestRefusalRejectsStaticallyInvalidOps(t *testing.T) {
	d := newDriver(t)
	d.must(5, openSessionOp)
	d.must(6, openSessionOp, tiers.Op{Kind: tiers.OpCloseSession})
	if _, err := d.Apply(0, Origin{2, 1}, 1,
		&tiers.Txn{Session: 7, Ops: []tiers.Op{openSessionOp}}); err != nil {
		t.Fatal(err)
	}
	noACL := func(path string) tiers.Op { return tiers.Op{Kind: tiers.OpCreate, Path: path} }
	ttl := func(d time.Duration) tiers.Op {
		op := createWithPath("/x", tiers.PersistentTTL)
		op.TTL = d
		return op
	}
	for i, row := range []struct {
		session tiers.SessionID
		op      tiers.Op
		want    error // nil if only Apply can decide
	}{
		{0, createWithPath("/x", 0), nil},
		{0, createWithPath("/x", 99), tiers.ErrBadArguments},
		{0, ttl(0), tiers.ErrBadArguments},
		{0, ttl(tiers.MaxTTL + 1), tiers.ErrBadArguments},
		{0, ttl(time.Second), nil},
		{0, noACL("x"), tiers.ErrBadArguments},
		{0, noACL("/x"), tiers.ErrInvalidACL},
		{0, createWithPath("/", 0), tiers.ErrNodeExists},
		{0, createWithPath("/", tiers.PersistentSequential), nil},
		{0, createWithPath("/a//b", 0), tiers.ErrNoNode},
		{0, createWithPath("/a/\x01/b", 0), tiers.ErrNoNode},
		{0, createWithPath("/a/", 0), nil},   // ErrNoNode for /a would take precedence
		{0, createWithPath("/\x01", 0), nil}, // ErrNoAuth for the root would take precedence
		{0, put("/zookeeper/quota/x", ""), nil},
		{0, tiers.Op{Kind: tiers.OpDelete, Path: "x"}, tiers.ErrBadArguments},
		{0, tiers.Op{Kind: tiers.OpDelete, Path: "/zookeeper"}, tiers.ErrBadArguments},
		{0, tiers.Op{Kind: tiers.OpDelete, Path: "/a//b"}, tiers.ErrNoNode},
		{0, tiers.Op{Kind: tiers.OpDelete, Path: "/a/"}, nil},
		{0, tiers.Op{Kind: tiers.OpSetData, Path: "/a/"}, tiers.ErrBadArguments},
		{0, tiers.Op{Kind: tiers.OpSetACL, Path: "/a/"}, tiers.ErrBadArguments},
		{0, tiers.Op{Kind: tiers.OpSetACL, Path: "/a"}, tiers.ErrInvalidACL},
		{0, tiers.Op{Kind: tiers.OpSetACL, Path: "/a", ACL: tiers.OpenACL}, nil},
		{0, tiers.Op{Kind: tiers.OpCheck, Path: ""}, tiers.ErrBadArguments},
		{0, tiers.Op{Kind: tiers.OpCheck, Path: "/a"}, nil},
		{0, tiers.Op{Kind: 77}, nil},
		{8, openSessionOp, nil},

		// Session errors take precedence.
		{4, noACL("x"), tiers.ErrBadArguments}, // unknown sessions may write
		{5, noACL("x"), tiers.ErrBadArguments},
		{6, noACL("x"), nil},               // ended
		{7, noACL("x"), nil},               // hosted by another member
		{7, createWithPath("/x", 99), nil}, // likewise
		{5, createWithPath("x", 1), tiers.ErrBadArguments},
		{4, createWithPath("x", 1), nil}, // its open may be in flight
		{0, createWithPath("x", 1), nil},
		{4, createWithPath("x", 99), tiers.ErrBadArguments},
	} {
		txn := &tiers.Txn{Session: row.session, Ops: []tiers.Op{row.op}}
		d.checkRefusal(i, txn, row.want)
	}
	both := &tiers.Txn{Ops: []tiers.Op{createWithPath("x", 99), createWithPath("x", 99)}}
	if r, err := d.Refusal(testOrigin, both); err != nil || r.Results != nil {
		t.Errorf("Refusal of a multi = %+v, %v; want no refusal", r, err)
	}
}

// checkRefusal checks that Refusal returns want, and that Apply would fail in the same way.
func (d *driver) checkRefusal(row int, txn *tiers.Txn, want error) {
	d.t.Helper()
	r, err := d.Refusal(testOrigin, txn)
	if (err == nil) != (want == nil) || !errors.Is(err, want) {
		d.t.Errorf("row %d: Refusal(%+v) = %v, want %v", row, txn, err, want)
		return
	}
	if err == nil {
		if r.Results != nil || r.Zxid != 0 {
			d.t.Errorf("row %d: Refusal returned %+v without an error, want an empty receipt",
				row, r)
		}
		return
	}
	d.n++
	applied, applyErr := d.Apply(0, testOrigin, d.n, txn)
	sameRefusal(d.t, txn, r, applied, err, applyErr)
}

func sameRefusal(t *testing.T, txn *tiers.Txn, r, applied tiers.Receipt, err, applyErr error) {
	t.Helper()
	if applyErr == nil || err.Error() != applyErr.Error() || r.Zxid != applied.Zxid ||
		len(r.Results) != 1 || r.Results[0].Err.Error() != applied.Results[0].Err.Error() {
		t.Errorf("Refusal(%+v) = %+v, %v; want the result of Apply: %+v, %v",
			txn, r, err, applied, applyErr)
	}
}

// The local replica may be stale, so an operation that would fail on it may be valid by now.
func TestRefusalIgnoresStateDependentErrors(t *testing.T) {
	d := newDriver(t)
	d.must(5, openSessionOp, createWithPath("/e", tiers.Ephemeral))
	d.must(0, createWithPath("/open", 0), createWithPath("/open/kid", 0),
		tiers.Op{Kind: tiers.OpCreate, Path: "/closed", ACL: grantTo(tiers.PermAll, alice)})
	for i, op := range []tiers.Op{
		createWithPath("/open", 0), createWithPath("/open",
			tiers.Ephemeral), createWithPath("/none/x", 0), createWithPath("/none/x-", tiers.PersistentSequential),
		createWithPath("/closed/x", 0), createWithPath("/e/x", 0),
		{Kind: tiers.OpDelete, Path: "/none", Version: -1}, {Kind: tiers.OpDelete, Path: "/open",
			Version: -1},
		{Kind: tiers.OpDelete, Path: "/open/kid", Version: 7},
		{Kind: tiers.OpSetData, Path: "/none", Version: 7}, {Kind: tiers.OpSetData, Path: "/closed",
			Version: -1},
		{Kind: tiers.OpSetData, Path: "/open", Version: 7},
		{Kind: tiers.OpSetACL, Path: "/none", Version: -1, ACL: tiers.OpenACL},
		{Kind: tiers.OpCheck, Path: "/none", Version: -1}, {Kind: tiers.OpCheck, Path: "/open",
			Version: 7},
	} {
		d.checkRefusal(i, &tiers.Txn{Session: 5, Ops: []tiers.Op{op}}, nil)
	}
}
