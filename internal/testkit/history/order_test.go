package history

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func stat(czxid, mzxid tiers.Zxid, version int32) tiers.Stat {
	return tiers.Stat{Czxid: czxid, Mzxid: mzxid, Version: version}
}

func TestCommitOrderViolationsAreDetected(t *testing.T) {
	t.Parallel()
	checkScenarios(t, Options{UniqueData: true}, map[string]scenario{
		"valid": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.set(2, 1, "/x", "b", 0)
			t.b.fails(2, tiers.OpSetData, "/x", "c", 0, tiers.ErrBadVersion)
			t.a.readsData(2, "/x", "b", stat(1, 2, 1))
			t.a.remove(3, "/x", 1)
			t.b.readsMissing(3, "/x")
			t.b.fails(3, tiers.OpDelete, "/x", "", tiers.AnyVersion, tiers.ErrNoNode)
		}, ""},
		"two txns, one zxid": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.create(1, "/y", "b")
		}, "zxid reuse"},
		"later txn with a lower zxid": {func(t *builder) {
			t.a.create(2, "/x", "a")
			t.b.create(1, "/y", "b")
		}, "real-time order"},
		"a stale read": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.create(2, "/y", "b")
			t.b.readsData(1, "/x", "a", stat(1, 1, 0))
		}, "real-time order"},
		"a lost write": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.readsMissing(2, "/x")
		}, "stale or lost"},
		"old data at a new zxid": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.set(2, 1, "/x", "b", 0)
			t.b.readsData(2, "/x", "a", stat(1, 1, 0))
		}, "stale or lost"},
		"data that was never written": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.readsData(1, "/x", "b", stat(1, 2, 1))
		}, "out of nothing"},
		"wrong data for the zxid": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.readsData(1, "/x", "z", stat(1, 1, 0))
		}, "commit order"},
		"created twice": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.create(2, "/x", "b")
		}, "commit order"},
		"deleted twice": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.remove(2, "/x", 0)
			t.a.remove(3, "/x", 0)
		}, "commit order"},
		"update of a deleted znode": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.remove(2, "/x", 0)
			t.a.set(3, 1, "/x", "b", 0)
		}, "commit order"},
		"a delete with an old version": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.set(2, 1, "/x", "b", 0)
			t.b.remove(3, "/x", 0)
		}, "commit order"},
		"two updates of the same version": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.set(2, 1, "/x", "b", 0)
			t.b.set(3, 1, "/x", "c", 0)
		}, "lost or repeated write"},
		"skipped version": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.set(2, 1, "/x", "b", 1)
		}, "lost or repeated write"},
		"unjustified ErrBadVersion": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.fails(1, tiers.OpSetData, "/x", "b", 0, tiers.ErrBadVersion)
		}, "wrong refusal"},
		"unjustified ErrNodeExists": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.fails(1, tiers.OpCreate, "/y", "b", 0, tiers.ErrNodeExists)
		}, "wrong refusal"},
		"unjustified ErrNoNode": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.b.fails(1, tiers.OpDelete, "/x", "", 0, tiers.ErrNoNode)
		}, "stale or lost"},
		"a wrong stat": {func(t *builder) {
			t.a.txn(0, 2, nil, []tiers.Result{{Path: "/x", Stat: stat(1, 2, 0)}}, createOp("/x", "a"))
		}, "wrong stat"},
		"lost response, applied": {func(t *builder) {
			t.a.fails(0, tiers.OpCreate, "/x", "a", 0, errLostResponse)
			t.b.readsData(1, "/x", "a", stat(1, 1, 0))
		}, ""},
		"lost response, not applied": {func(t *builder) {
			t.a.fails(0, tiers.OpCreate, "/x", "a", 0, errLostResponse)
			t.b.readsMissing(1, "/x")
		}, ""},
		"more versions than writes": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.fails(0, tiers.OpSetData, "/x", "b", tiers.AnyVersion, errLostResponse)
			t.b.readsData(3, "/x", "b", stat(1, 3, 2))
		}, "lost or repeated write"},
		"a check that did not match": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.txn(0, 2, nil, []tiers.Result{{}, {Path: "/y", Stat: stat(2, 2, 0)}},
				tiers.Op{Kind: tiers.OpCheck, Path: "/x", Version: 3}, createOp("/y", "b"))
		}, "wrong check"},
		"partially applied txn": {func(t *builder) {
			t.a.txn(0, 1, nil, []tiers.Result{{Path: "/x", Stat: stat(1, 1, 0)},
				{Path: "/y", Stat: stat(1, 1, 0)}}, createOp("/x", "a"), createOp("/y", "b"))
			t.b.readsData(1, "/x", "a", stat(1, 1, 0))
			t.b.readsMissing(1, "/y")
		}, "stale or lost"},
	})
}

// A read must not return data that was rejected or never submitted.
func TestDataWithoutMatchingWriteIsDetected(t *testing.T) {
	t.Parallel()
	checkScenarios(t, Options{UniqueData: true}, map[string]scenario{
		"rejected but applied": {func(t *builder) {
			t.a.fails(0, tiers.OpCreate, "/x", "a", 0, tiers.ErrUnavailable)
			t.b.readsData(1, "/x", "a", stat(1, 1, 0))
		}, "out of nothing"},
		"failed but applied": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.fails(1, tiers.OpSetData, "/x", "b", 7, tiers.ErrBadVersion)
			t.b.readsData(2, "/x", "b", stat(1, 2, 1))
		}, "out of nothing"},
		"read before the write was sent": {func(t *builder) {
			t.b.readsData(1, "/x", "a", stat(1, 1, 0))
			t.a.fails(0, tiers.OpCreate, "/x", "a", 0, errLostResponse)
		}, "out of nothing"},
		"data differs from the request": {func(t *builder) {
			t.a.fails(0, tiers.OpCreate, "/x", "a", 0, errLostResponse)
			t.b.readsData(1, "/x", "z", stat(1, 1, 0))
		}, "out of nothing"},
		"written by an unrecorded client": {func(t *builder) {
			t.b.readsData(1, "/x", "a", stat(1, 1, 0))
		}, ""},
		"sequential create with a lost response": {func(t *builder) {
			op := createOp("/q/x", "a")
			op.Mode = tiers.PersistentSequential
			t.a.txn(0, 0, errLostResponse, nil, op)
			t.b.readsData(1, "/q/x0000000000", "a", stat(1, 1, 0))
		}, ""},
		"sequential create applied twice": {func(t *builder) {
			op := createOp("/q/x", "a")
			op.Mode = tiers.PersistentSequential
			t.a.txn(0, 0, errLostResponse, nil, op)
			t.b.readsData(2, "/q/x0000000000", "a", stat(1, 1, 0))
			t.b.readsData(2, "/q/x0000000001", "a", stat(2, 2, 0))
		}, "applied twice"},
		"unique data at two paths": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.create(2, "/y", "a")
		}, "applied twice"},
	})
}

// The final state is checked like a read of every znode.
func TestFinalStateIsCheckedAgainstHistory(t *testing.T) {
	t.Parallel()
	writes := func(t *builder) {
		t.a.create(1, "/x", "a")
		t.a.fails(0, tiers.OpSetData, "/x", "b", 0, errLostResponse)
	}
	for name, test := range map[string]struct {
		final map[string]Znode
		want  string
	}{
		"only the acknowledged write": {map[string]Znode{"/x": {[]byte("a"), stat(1, 1, 0)}},
			""},
		"write with a lost response applied": {map[string]Znode{"/x": {[]byte("b"), stat(1, 2, 1)}},
			""},
		"data that was never written": {map[string]Znode{"/x": {[]byte("c"), stat(1, 2, 1)}},
			"out of nothing"},
		"acknowledged write lost": {map[string]Znode{}, "stale or lost"},
		"created by another txn": {map[string]Znode{"/x": {[]byte("a"), stat(2, 2, 0)}},
			"applied twice"},
	} {
		checkScenarios(t, Options{UniqueData: true, Final: test.final, FinalZxid: 2},
			map[string]scenario{name: {writes, test.want}})
	}
}

func TestChildListSequenceAndEphemeralViolationsAreDetected(t *testing.T) {
	t.Parallel()
	checkScenarios(t, Options{}, map[string]scenario{
		"valid": {func(t *builder) {
			t.a.sequential(1, "/x", "/x0000000000")
			t.b.sequential(2, "/y", "/y0000000001")
			t.a.lists(2, "/", "x0000000000", "y0000000001")
			t.a.remove(3, "/x0000000000", 0)
			t.a.lists(3, "/", "y0000000001")
		}, ""},
		"reused sequence number": {func(t *builder) {
			t.a.sequential(1, "/x", "/x0000000005")
			t.b.sequential(2, "/y", "/y0000000005")
		}, "sequence"},
		"decreasing sequence number": {func(t *builder) {
			t.a.sequential(1, "/x", "/x0000000005")
			t.b.sequential(2, "/x", "/x0000000004")
		}, "sequence"},
		"a wrong name": {func(t *builder) { t.a.sequential(1, "/x", "/z0000000005") }, "sequence"},
		"recreated parent restarts the sequence": {func(t *builder) {
			t.a.create(1, "/q", "")
			t.a.sequential(2, "/q/x", "/q/x0000000000")
			t.a.remove(3, "/q/x0000000000", 0)
			t.a.remove(4, "/q", 0)
			t.a.create(5, "/q", "")
			t.a.sequential(6, "/q/x", "/q/x0000000000")
		}, ""},
		"a child not listed": {func(t *builder) {
			t.a.create(1, "/x", "")
			t.b.lists(1, "/")
		}, "wrong list"},
		"deleted child listed": {func(t *builder) {
			t.a.create(1, "/x", "")
			t.a.remove(2, "/x", 0)
			t.b.lists(2, "/", "x")
		}, "wrong list"},
		"delete with a lost response": {func(t *builder) {
			t.a.create(1, "/x", "")
			t.a.fails(0, tiers.OpDelete, "/x", "", 0, errLostResponse)
			t.b.lists(2, "/")
		}, ""},
		"an ephemeral not listed": {func(t *builder) {
			t.a.createEphemeral(7, 1, "/x")
			t.b.lists(1, "/")
			t.a.txn(7, 2, nil, []tiers.Result{{Path: "/y", Stat: stat(2, 2, 0)}}, createOp("/y", "a"))
		}, "wrong list"},
		"an ephemeral lost": {func(t *builder) {
			t.a.createEphemeral(7, 1, "/x")
			t.b.readsMissing(1, "/x")
			t.a.txn(7, 2, nil, []tiers.Result{{Path: "/y", Stat: stat(2, 2, 0)}}, createOp("/y", "a"))
		}, "lost ephemeral"},
		"ephemeral deleted with its session": {func(t *builder) {
			t.a.createEphemeral(7, 1, "/x")
			t.b.readsMissing(2, "/x")
			t.b.lists(2, "/")
		}, ""},
		"ephemeral outlives its session": {func(t *builder) {
			t.a.createEphemeral(7, 1, "/x")
			t.a.txn(7, 2, nil, []tiers.Result{{}}, tiers.Op{Kind: tiers.OpCloseSession})
			t.b.readsData(2, "/x", "", tiers.Stat{Czxid: 1, Mzxid: 1, EphemeralOwner: 7})
		}, "outlived its session"},
	})
}
