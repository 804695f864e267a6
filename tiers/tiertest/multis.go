package tiertest

import (
	"errors"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

var multis = []test{
	{name: "Multi", run: func(e *env) {
		p := e.path("a")
		if !e.offered(e.contract.Multi,
			tiers.Txn{Ops: []tiers.Op{create(p, nil, tiers.Persistent),
				create(p+"/b", nil, tiers.Persistent)}}) {
			if e.exists(p) {
				e.Error("part of a rejected transaction was applied")
			}
			return
		}
		w := newRecorder()
		for _, path := range []string{e.base, p, p + "/b"} {
			if err := e.tier.AddWatch(path, tiers.ScopePersistent, w); err != nil {
				e.Fatal(err)
			}
		}
		// Each operation sees the effects of the preceding ones.
		r := e.do(create(p, []byte("1"), tiers.Persistent), create(p+"/b", nil, tiers.Persistent),
			set(p, "2", anyVersion),
			checkOp(p, 1), remove(p+"/b", anyVersion), create(p+"/c", nil, tiers.Persistent))
		all := []string{
			"NodeCreated a", "NodeChildrenChanged ", "NodeCreated a/b", "NodeChildrenChanged a",
			"NodeDataChanged a",
			"NodeDeleted a/b", "NodeChildrenChanged a", "NodeChildrenChanged a",
		}
		merged := []string{"NodeCreated a", "NodeChildrenChanged ", "NodeChildrenChanged a"}
		got := e.names(w.take())
		if !slices.Equal(got, all) && !(e.contract.MergedEvents && slices.Equal(got, merged)) {
			e.Errorf("events after the transaction: %q, want %q", got, all)
		}
		v := e.mustRead(tiers.Query{Path: p, Want: tiers.WantData})
		if string(v.Data) != "2" || v.Stat.Version != 1 {
			e.Errorf("read %q with stat %+v, want 2 at version 1", v.Data, v.Stat)
		}
		e.children(p, "c")
		if e.contract.ReplicatedZxids && (v.Stat.Czxid != r.Zxid || v.Stat.Mzxid != r.Zxid ||
			v.Stat.Pzxid != r.Zxid || e.stat(p+"/c").Czxid != r.Zxid) {
			e.Errorf("the operations of the transaction at zxid %v have different zxids: %+v",
				r.Zxid, v.Stat)
		}
		if r.Results[0].Path != p || r.Results[5].Path != p+"/c" || r.Results[2].Stat.Version != 1 {
			e.Errorf("results = %+v, want the created paths and version 1", r.Results)
		}
	}},
	{name: "MultiFailure", run: func(e *env) {
		if !e.contract.Multi {
			return
		}
		p := e.path("a")
		e.do(create(p, []byte("1"), tiers.Persistent))
		w := newRecorder()
		if err := e.tier.AddWatch(e.base, tiers.ScopeRecursive, w); err != nil {
			e.Fatal(err)
		}
		if err := e.tier.AddWatch(p, tiers.ScopePersistent, w); err != nil {
			e.Fatal(err)
		}
		before, whole := e.stat(p), e.stat(e.base)
		r, err := e.try(tiers.Txn{Ops: []tiers.Op{
			set(p, "2", anyVersion), create(p+"/b", nil, tiers.Persistent),
			create(p+"/b/c", nil, tiers.Persistent), remove(p+"/b", anyVersion),
			create(p+"/d", nil, tiers.Persistent),
		}})
		e.wantError("a transaction whose fourth operation is invalid", err, tiers.ErrNotEmpty)
		oe, ok := errors.AsType[*tiers.OpError](err)
		if !ok || oe.Path != p+"/b" || oe.Op != "delete" {
			e.Errorf("the error does not identify the failed operation: %v", err)
		}
		want := []error{tiers.ErrRolledBack, tiers.ErrRolledBack, tiers.ErrRolledBack,
			tiers.ErrNotEmpty, tiers.ErrNotTried}
		if len(r.Results) != len(want) {
			e.Fatalf("results = %+v, want %d", r.Results, len(want))
		}
		for i, x := range r.Results {
			if !errors.Is(x.Err, want[i]) {
				e.Errorf("result %d: %v, want %v", i, x.Err, want[i])
			}
		}
		if after := e.stat(p); after != before {
			e.Errorf("stat after the rollback is %+v, want %+v", after, before)
		}
		if after := e.stat(e.base); after != whole {
			e.Errorf("stat after the rollback is %+v, want %+v", after, whole)
		}
		if e.exists(p+"/b") || e.data(p) != "1" {
			e.Error("a failed transaction was partially applied")
		}
		e.expectEvents(w, "a failed transaction")
		if e.contract.Sequential {
			e.fails([]tiers.Op{create(p+"/s-", nil, tiers.PersistentSequential), checkOp(p, 99)},
				tiers.ErrBadVersion)
			if r := e.do(create(p+"/s-", nil,
				tiers.PersistentSequential)); r.Results[0].Path != p+"/s-0000000000" {
				e.Errorf("a failed transaction consumed a sequence number: the next name is %s",
					r.Results[0].Path)
			}
		}
	}},
	{name: "EmptyTxn", run: func(e *env) {
		if r, err := e.try(tiers.Txn{}); err != nil || len(r.Results) != 0 {
			e.Errorf("empty transaction = %+v, %v; want no results and nil", r, err)
		}
	}},
	{name: "FailedTxnDoesNotAffectLaterTxn", run: func(e *env) {
		p := e.path("a")
		s := e.session(0)
		bad := e.tier.Submit(e.ctx, tiers.Txn{Session: s.id, Ops: one(set(p, "", anyVersion))})
		good := e.tier.Submit(e.ctx,
			tiers.Txn{Session: s.id, Ops: one(create(p, nil, tiers.Persistent))})
		_, err := bad.Wait(e.ctx)
		e.wantError("setData before the create in the same session", err, tiers.ErrNoNode)
		if _, err := good.Wait(e.ctx); err != nil {
			e.Error(err)
		}
	}},
}
