package strong

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// endings deletes the ephemerals of sessions that own too many for one entry: nobody else could
// write while they go.
type sessionCleaner struct {
	*engine
	tree   *tree.Tree
	self   *registration
	reaper *reaper
	submit func(context.Context, tiers.Txn) *tiers.Pending
	wake   notify.Signal // a session has ended and left ephemerals behind
}

// look wakes run if a session has ended and left ephemerals behind. It is called after each entry
// and snapshot.
func (en *sessionCleaner) wakeIfPending() {
	if len(en.tree.Ending()) > 0 {
		en.wake.Set()
	}
}

// fewSiblings is how many ephemerals one session may have under a parent for them to go before all
// others: contenders for locks have few, and somebody waits for those.
const fewSiblings = 16

// run deletes, as the leader and through the log, what ended sessions have left. A new leader goes
// on with it: its first entry wakes it.
func (en *sessionCleaner) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-en.wake:
		}
		for _, id := range en.tree.Ending() {
			if en.leaderTerm() == 0 {
				break
			}
			var due []tree.Reaping
			for _, path := range smallGroupsFirst(en.tree.Owned(id)) {
				due = append(due, tree.Reaping{Path: path})
			}
			n, err := en.reaper.propose(ctx, due)
			en.log.Debug(
				"deleted ephemerals of an ended session", "session", id, "left", len(due)-n,
				"err", err,
			)
			if err != nil {
				select { // the next entry wakes it too, but none may come
				case <-ctx.Done():
				case <-time.After(en.cfg.Heartbeat):
					en.wakeIfPending()
				}
			}
		}
	}
}

// fewFirst moves the paths with few siblings among the others to the front.
func smallGroupsFirst(paths []string) []string {
	parent := func(path string) string { return path[:strings.LastIndexByte(path, '/')+1] }
	siblings := make(map[string]int)
	for _, path := range paths {
		siblings[parent(path)]++
	}
	few := 0
	for i, path := range paths {
		if siblings[parent(path)] <= fewSiblings {
			paths[few], paths[i] = path, paths[few]
			few++
		}
	}
	return paths
}

// closedAtOnce is how many ephemerals may go in the one entry that ends their session, and how many
// are deleted by one txn before it.
const maxEphemeralsPerClose = 1024

// isBig reports whether txn ends a session of this member with more than closedAtOnce ephemerals.
func (en *sessionCleaner) isLargeClose(txn *tiers.Txn) bool {
	if len(txn.Ops) != 1 || txn.Ops[0].Kind != tiers.OpCloseSession {
		return false
	}
	info, _ := en.tree.Session(txn.Session)
	return info.Ephemerals > maxEphemeralsPerClose && info.Host == en.self.origin()
}

// close deletes most of the session's ephemerals, and then ends it. Its client does nothing else in
// between, and is answered when all are gone.
func (en *sessionCleaner) close(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	p := new(tiers.Pending)
	en.work.Go(func() {
		err := en.deleteMost(ctx, txn.Session)
		if err != nil {
			en.log.Debug(
				"the ephemerals of a session are left to its end", "session", txn.Session,
				"err", err,
			)
		}
		en.submit(ctx, txn).Then(func(r tiers.Receipt, err error) { p.Complete(r, err) })
	})
	return p
}

// deleteMost deletes ephemerals until few are left. What others delete meanwhile makes it begin
// again.
func (en *sessionCleaner) deleteMost(ctx context.Context, id tiers.SessionID) (err error) {
	for range 10 {
		paths := smallGroupsFirst(en.tree.Owned(id))
		if len(paths) <= maxEphemeralsPerClose {
			return nil
		}
		for some := range slices.Chunk(paths[:len(paths)-maxEphemeralsPerClose], maxEphemeralsPerClose) {
			txn := tiers.Txn{Session: id, Caller: []tiers.Identity{{Scheme: "super"}}}
			for _, path := range some {
				txn.Ops = append(
					txn.Ops, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion},
				)
			}
			if _, err = en.submit(ctx, txn).Wait(ctx); err != nil {
				break
			}
		}
		if err != nil && !errors.Is(err, tiers.ErrNoNode) {
			return err
		}
	}
	return err
}
