package tiertest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// expectOnAllMembers checks that every member returns data for path: immediately if the contract
// promises that, and eventually otherwise.
func (e *env) expectOnAllMembers(path, data string) {
	e.Helper()
	for i := range e.Members {
		q := tiers.Query{Path: path, Want: tiers.WantData}
		switch {
		case e.contract.Linearizable:
			if v, err := e.readAt(i, q); err != nil || string(v.Data) != data {
				e.Errorf("member %d read %q (error %v) after the write of %q was acknowledged",
					i, v.Data, err, data)
			}
		case e.contract.ReplicatedZxids:
			q.Fresh = true
			if v, err := e.readAt(i, q); err != nil || string(v.Data) != data {
				e.Errorf("a fresh read at member %d returned %q (error %v) after the write of %q was acknowledged",
					i, v.Data, err, data)
			}
		}
		q.Fresh = false
		e.eventually(i, q, func(v tiers.View, err error) bool {
			return err == nil && string(v.Data) == data
		})
	}
}

var members = []test{
	{name: "WritesAreSeenEverywhere", members: 3, run: func(e *env) {
		for i := range e.Members {
			p := e.path(fmt.Sprint(i))
			e.doAt(i, 0, create(p, []byte("created"), tiers.Persistent))
			e.expectOnAllMembers(p, "created")
			for j := range e.Members {
				data := fmt.Sprintf("%d by %d", i, j)
				e.doAt(j, 0, set(p, data, anyVersion))
				e.expectOnAllMembers(p, data)
			}
		}
		for i := range e.Members {
			e.eventually(i, tiers.Query{Path: e.base, Want: tiers.WantChildren},
				func(v tiers.View, err error) bool {
					return err == nil && slices.Equal(v.Children, []string{"0", "1", "2"})
				})
		}
		e.doAt(1, 0, remove(e.path("0"), anyVersion))
		for i := range e.Members {
			e.eventually(i, tiers.Query{Path: e.path("0")}, func(_ tiers.View, err error) bool {
				return errors.Is(err, tiers.ErrNoNode)
			})
		}
	}},
	{name: "SyncThenRead", members: 3, run: func(e *env) {
		if !e.contract.ReplicatedZxids {
			return
		}
		p := e.path("a")
		e.do(create(p, nil, tiers.Persistent))
		for i := range 20 {
			writer, reader := i%len(e.Members), (i+1)%len(e.Members)
			data := fmt.Sprint(i)
			z := e.doAt(writer, 0, set(p, data, anyVersion)).Zxid
			q := tiers.Query{Path: p, Want: tiers.WantData}
			if i%2 == 0 {
				if err := tiers.Sync(e.ctx, e.Members[reader].Tier, p); err != nil {
					e.Fatal(err)
				}
			} else {
				q.AtLeast = z
			}
			if v, err := e.readAt(reader, q); err != nil || string(v.Data) != data || v.Zxid < z {
				e.Fatalf("member %d read %q at zxid %v (error %v) after %q was written at zxid %v",
					reader, v.Data, v.Zxid, err, data, z)
			}
		}
	}},
	{name: "WatchesFireForWritesOnOtherMembers", members: 3, run: func(e *env) {
		p := e.path("a")
		recorders := make([]*recorder, len(e.Members))
		for i, m := range e.Members {
			recorders[i] = newRecorder()
			if err := m.Tier.AddWatch(e.base, tiers.ScopeRecursive, recorders[i]); err != nil {
				e.Fatal(err)
			}
		}
		e.doAt(1, 0, create(p, nil, tiers.Persistent))
		e.expectOnAllMembers(p, "")
		e.doAt(2, 0, set(p, "1", anyVersion))
		e.expectOnAllMembers(p, "1")
		e.doAt(0, 0, remove(p, anyVersion))
		for i := range e.Members {
			e.eventually(i, tiers.Query{Path: p}, func(_ tiers.View, err error) bool {
				return errors.Is(err, tiers.ErrNoNode)
			})
			e.expectEvents(recorders[i],
				fmt.Sprintf("a create, update and delete, watched at member %d", i),
				"NodeCreated a", "NodeDataChanged a", "NodeDeleted a")
		}
	}},
	{name: "CloseSessionDeletesEphemeralsOnAllMembers", members: 3, run: func(e *env) {
		if !e.contract.Ephemeral {
			return
		}
		p := e.path("e")
		s := e.session(1)
		s.do(create(p, []byte("1"), tiers.Ephemeral))
		e.expectOnAllMembers(p, "1")
		for i := range e.Members {
			e.eventually(i, tiers.Query{Path: p}, func(v tiers.View, err error) bool {
				return err == nil && v.Stat.EphemeralOwner == s.id
			})
		}
		s.close()
		for i := range e.Members {
			e.eventually(i, tiers.Query{Path: p}, func(_ tiers.View, err error) bool {
				return errors.Is(err, tiers.ErrNoNode)
			})
		}
	}},
	{name: "SessionsMove", members: 2, run: func(e *env) {
		if !e.contract.Ephemeral {
			return
		}
		p := e.path("e")
		s := e.session(0)
		s.do(create(p, []byte("1"), tiers.Ephemeral))
		e.expectOnAllMembers(p, "1")

		moved := &session{e: e, member: 1, id: s.id, lost: make(chan error, 2)}
		if table := e.Members[1].Sessions; table != nil {
			var err error
			if moved.lease, err = table.Attach(e.ctx, s.id, s.lease.Password[:], time.Minute,
				func(err error) { moved.lost <- err }); err != nil {
				e.Fatal(err)
			}
			e.expectSessionLoss(s, tiers.ErrSessionMoved)
		} else {
			moved.open(time.Minute)
		}
		if e.contract.ReplicatedZxids {
			_, err := e.tryAt(0, tiers.Txn{Session: s.id,
				Ops: one(create(e.path("late"), nil, tiers.Persistent))})
			e.wantError("a transaction on the session's previous member", err, tiers.ErrSessionMoved)
		}
		if v, err := e.readAt(1, tiers.Query{Path: p}); err != nil || v.Stat.EphemeralOwner != s.id {
			e.Errorf("the ephemeral znode is wrong after its session moved: %+v, %v", v.Stat, err)
		}
		moved.do(create(e.path("f"), []byte("2"), tiers.Ephemeral))
		e.expectOnAllMembers(e.path("f"), "2")
		moved.close()
		for i := range e.Members {
			for _, path := range []string{p, e.path("f")} {
				e.eventually(i, tiers.Query{Path: path}, func(_ tiers.View, err error) bool {
					return errors.Is(err, tiers.ErrNoNode)
				})
			}
		}
	}},
	{name: "ConcurrentWritesOnAllMembers", members: 3, run: func(e *env) {
		const each = 20
		e.concurrently(len(e.Members), func(i int) error {
			for j := range each {
				if _, err := tiers.Do(e.ctx, e.Members[i].Tier,
					tiers.Txn{Ops: one(create(e.path(fmt.Sprintf("%d-%02d", i, j)), nil,
						tiers.Persistent))}); err != nil {
					return err
				}
			}
			return nil
		})
		for i := range e.Members {
			e.eventually(i, tiers.Query{Path: e.base, Want: tiers.WantChildren},
				func(v tiers.View, err error) bool {
					return err == nil && len(v.Children) == each*len(e.Members)
				})
		}
	}},
	{name: "PartitionedMemberFollowsContract", members: 3, run: func(e *env) {
		if e.Partition == nil || e.Heal == nil {
			return
		}
		p, q := e.path("a"), e.path("b")
		e.do(create(p, []byte("before"), tiers.Persistent))
		e.expectOnAllMembers(p, "before")
		e.Partition()
		if e.contract.MinorityWritable {
			e.doAt(0, 0, create(q, []byte("minority"), tiers.Persistent))
		} else {
			// Members detect the partition at different times, but no write may be acknowledged
			// meanwhile.
			_, err := e.tryAt(0, tiers.Txn{Ops: one(set(p, "lost", anyVersion))})
			e.wantError("a write without a majority", err, tiers.ErrUnavailable,
				tiers.ErrUnknownOutcome)
		}
		e.doAt(1, 0, create(e.path("c"), []byte("majority"), tiers.Persistent))
		switch v, err := e.readAt(0, tiers.Query{Path: p, Want: tiers.WantData}); {
		case e.contract.Linearizable:
			e.wantError("a read without a majority", err, tiers.ErrUnavailable)
		case e.contract.ReplicatedZxids && err != nil:
			e.wantError("a local read without a majority", err, tiers.ErrStale)
		case err != nil || string(v.Data) != "before":
			e.Errorf("a local read without a majority returned %q, error %v", v.Data, err)
		}
		e.Heal()
		for i := range e.Members {
			e.eventually(i, tiers.Query{Path: e.path("c"), Want: tiers.WantData},
				func(v tiers.View, err error) bool {
					return err == nil && string(v.Data) == "majority"
				})
			if e.contract.MinorityWritable {
				e.eventually(i, tiers.Query{Path: q, Want: tiers.WantData},
					func(v tiers.View, err error) bool {
						return err == nil && string(v.Data) == "minority"
					})
			}
		}
	}},
	{name: "LocalReads", members: 3, run: func(e *env) {
		if e.Partition == nil || e.Heal == nil || e.contract.MinorityWritable ||
			e.contract.MaxStaleness > 0 {
			return
		}
		p := e.path("a")
		q := tiers.Query{Path: p, Want: tiers.WantData, Local: true}
		e.do(create(p, []byte("before"), tiers.Persistent))
		e.expectOnAllMembers(p, "before")
		if v := e.mustRead(q); string(v.Data) != "before" || e.contract.Linearizable &&
			v.Staleness != 0 {
			e.Errorf("local read with a quorum = %q with staleness %v, want before (staleness 0 if linearizable)",
				v.Data, v.Staleness)
		}
		e.Partition()
		e.doAt(1, 0, set(p, "after", anyVersion))
		// A local read may block until the member detects that it has no quorum, but not
		// afterwards.
		w := newRecorder()
		q.Watch = &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData}
		v := e.mustRead(q)
		if string(v.Data) != "before" || v.Staleness <= 0 || !v.Armed {
			e.Errorf("a local read without a majority returned %q, staleness %v, watch armed: %v",
				v.Data, v.Staleness, v.Armed)
		}
		q.Watch = nil
		if again := e.mustRead(q); again.Zxid < v.Zxid || string(again.Data) != "before" {
			e.Errorf("the next local read returned %q at zxid %v after zxid %v",
				again.Data, again.Zxid, v.Zxid)
		}
		ahead := q
		ahead.AtLeast = v.Zxid + 1
		for operation, impossible := range map[string]tiers.Query{
			"a fresh read":                  {Path: p, Local: true, Fresh: true},
			"a read of an uncommitted zxid": ahead,
		} {
			_, err := e.Members[0].Tier.Follow(e.ctx, impossible, nil).Wait(e.ctx)
			e.wantError(operation+" without a majority", err, tiers.ErrUnavailable)
		}
		e.Heal()
		e.eventually(0, q, func(v tiers.View, err error) bool {
			return err == nil && string(v.Data) == "after"
		})
		e.expectEvents(w, "the end of the partition", "NodeDataChanged a")
		e.do(set(p, "again", anyVersion))
	}},
	{name: "EphemeralsOfDeadMemberExpire", members: 3, run: func(e *env) {
		if e.Kill == nil || !e.contract.Ephemeral {
			return
		}
		p := e.path("e")
		e.do(create(e.path("a"), []byte("kept"), tiers.Persistent))
		e.expectOnAllMembers(e.path("a"), "kept")
		s := e.sessionFor(2, e.h.SessionTimeout)
		s.do(create(p, []byte("1"), tiers.Ephemeral))
		e.expectOnAllMembers(p, "1")
		e.Kill(2)
		for i := range e.Members[:2] {
			e.eventually(i, tiers.Query{Path: p}, func(_ tiers.View, err error) bool {
				return errors.Is(err, tiers.ErrNoNode)
			})
			e.eventually(i, tiers.Query{Path: e.path("a"), Want: tiers.WantData},
				func(v tiers.View, err error) bool { return err == nil && string(v.Data) == "kept" })
		}
	}},
}
