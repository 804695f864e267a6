package strong

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// The version history and the change logs are limited to these fractions of the memory budget.
// Deleting znodes frees neither, so they could otherwise keep the budget full.
const historyShare, changeLogShare = 4, 8

// memoryMonitor applies Config.Memory to the tree.
//
// Every member holds all data, so the voter with the lowest memory limit caps it. Followers report
// their caps in leader probes, and the response carries the lowest. The member that receives a
// write checks it before it enters the log, so replicas cannot differ.
type memoryMonitor struct {
	*engine
	budget *membudget.Budget
	tree   *tree.Tree
	outbox *order.Outbox
	stable disk.Stable

	// rulesTurn is a semaphore that serializes the log entries that configure the version history
	// or the change logs. It is held during a commit, and waiting for a mutex would stop fake time.
	rulesTurn chan struct{}
}

func newMemoryMonitor(t *Tier) (*memoryMonitor, error) {
	m := &memoryMonitor{
		engine: t.engine, budget: t.cfg.Memory, tree: t.tree, outbox: t.outbox,
		stable: disk.Stable{StableStore: t.stores.Stable, Disk: t.disk},

		rulesTurn: make(chan struct{}, 1),
	}
	m.budget.Track(membudget.Replicated, t.tree.Footprint)
	b, err := m.stable.Get(storage.MemoryLimitKey)
	if err != nil && !disk.IsNotFound(err) {
		return nil, fmt.Errorf("strong: read the enforced memory limit in %s: %w", t.cfg.Dir, err)
	}
	if len(b) == 8 {
		m.budget.Resume(int64(binary.BigEndian.Uint64(b)))
	}
	return m, nil
}

// checkWrite returns the cost of the ACLs that txn stores, or ErrTooLarge if they exceed their
// limit. It returns ErrNoSpace if txn adds data that does not fit in the budget, together with this
// member's writes in flight.
func (m *memoryMonitor) checkWrite(txn *tiers.Txn) (tree.ACLCost, error) {
	if acls, ok := m.tree.RoughACLCost(txn, m.outbox.ACLs()); ok && m.surelyFits(txn, acls) {
		return acls, nil // the usual case needs no lock
	}
	acls, err := m.tree.ACLCost(txn, m.outbox.ACLs())
	if err != nil || m.surelyFits(txn, acls) {
		return acls, err
	}
	return acls, m.admit(txn, acls)
}

// surelyFits reports whether txn fits in the budget even if it frees nothing.
func (m *memoryMonitor) surelyFits(txn *tiers.Txn, acls tree.ACLCost) bool {
	return m.budget.Cap().Bytes == 0 ||
		m.budget.Fits(m.outbox.Growth()+tree.MaxGrowth(txn)+acls.Growth)
}

// admit implements checkWrite for a transaction that may not fit.
func (m *memoryMonitor) admit(txn *tiers.Txn, acls tree.ACLCost) error {
	inFlight := m.outbox.Growth()
	growth := m.tree.Growth(txn) + acls.Growth
	if growth <= 0 || requestsDrop(txn) {
		return nil
	}
	class := membudget.Ordinary
	switch {
	case len(txn.Ops) == 1 && inChunkStore(&txn.Ops[0]):
		class = membudget.Bulk
	case urgent(m.tree, txn) && !m.tree.LacksAncestors(txn):
		class = membudget.Urgent // but not the parents of new locks, which are persistent
	}
	return m.budget.AdmitClass(inFlight+growth, class, func() *membudget.LargeWrite {
		return m.largeWrite(txn)
	})
}

// adopt records the lowest cap of the voters, as reported by the leader. It also applies if this
// member becomes the leader while that voter is down.
func (m *memoryMonitor) adopt(c membudget.Cap) {
	m.view.retain(func(name string, p *peer) bool {
		if name != c.Member {
			p.memoryCap = 0
		}
		return true
	})
	m.view.update(c.Member, func(p *peer) { p.memoryCap = c.Bytes })
	m.budget.SetCluster(c)
}

// evaluate determines the lowest cap of the voters on the leader. A voter's cap outlasts its
// downtime, so that it can catch up within its limit.
func (m *memoryMonitor) evaluate() {
	others, _ := m.voters()
	lowest := m.budget.Own()
	for _, name := range others {
		if bytes := m.view.get(name).memoryCap; bytes > 0 {
			lowest = lowest.Min(membudget.Cap{Member: name, Bytes: bytes})
		}
	}
	m.budget.SetCluster(lowest)
}

// fitChangeLogs returns the configuration in which the given logs share their part of the cap.
func (m *memoryMonitor) fitChangeLogs(rules []ChangeLogRule) *tree.ChangeLogConfig {
	config := &tree.ChangeLogConfig{Rules: rules}
	config.Room = config.Size()
	if limit := m.budget.Cluster().Bytes; limit > 0 {
		config.Room = min(config.Room, limit/changeLogShare)
	}
	return config
}

// resizeEntry returns the entry that fits the room for the version history and for the change logs
// to the cap, or nil if both fit.
func (m *memoryMonitor) resizeEntry() *tree.Entry {
	var e tree.Entry
	room := min(membudget.MaxHistoryBytes, m.budget.Cluster().Bytes/historyShare)
	if h := m.tree.HistoryConfig(); room != 0 && h != nil && h.Room != room {
		e.History = &History{Room: room, Rules: h.Rules}
	}
	if logs := m.tree.ChangeLogConfig(); logs != nil {
		if fitted := m.fitChangeLogs(logs.Rules); fitted.Room != logs.Room {
			e.ChangeLogs = fitted
		}
	}
	if e.History == nil && e.ChangeLogs == nil {
		return nil
	}
	return &e
}

// resize commits the result of resizeEntry. The room is replicated, so that all members evict the
// same versions and changes. resize must be called on the leader.
func (m *memoryMonitor) resize(term uint64) error {
	if m.resizeEntry() == nil {
		return nil
	}
	m.rulesTurn <- struct{}{}
	defer func() { <-m.rulesTurn }()
	// The entry repeats the rules, so first wait for earlier entries, which may change them.
	if err := m.commit(new(tree.Entry)); err != nil || m.leaderTerm() != term {
		return err
	}
	if e := m.resizeEntry(); e != nil {
		return m.commit(e)
	}
	return nil
}

// run updates the budget every heartbeat until ctx is canceled.
func (m *memoryMonitor) run(ctx context.Context) {
	saved, warned := false, false
	for range align.Ticks(ctx, m.cfg.Heartbeat) {
		m.budget.Review()
		if term := m.leaderTerm(); term != 0 {
			m.evaluate()
			if err := m.resize(term); err != nil {
				m.log.Debug("failed to fit the version history and the change logs to the memory budget", "err", err)
			}
		}
		switch s := m.budget.Status(); {
		case s.Exempt && !warned:
			warned = true
			m.log.Warn("the memory limit is not enforced, because the existing data is too large for it; raise the limit or delete znodes, or this member may run out of memory",
				"limit", s.Limit, "budget", s.Cap.Bytes, "data", s.Used)
		case !saved && m.budget.Own().Bytes > 0:
			saved = m.saveLimit() == nil // a disk error is reported elsewhere
		}
	}
}

// saveLimit records that this member enforces its limit; see membudget.Budget.Resume.
func (m *memoryMonitor) saveLimit() error {
	limit := binary.BigEndian.AppendUint64(nil, uint64(m.budget.Limit()))
	return m.stable.Set(storage.MemoryLimitKey, limit)
}

// replayTooLarge reports whether a snapshot is needed to keep a restart within the memory limit.
// Raft may read all entries since the last snapshot into memory before they are applied.
func (m *memoryMonitor) replayTooLarge(replay replayCost) bool {
	limit := m.budget.Limit()
	return limit > 0 && int64(replay.bytes) > max(limit/8, m.tree.Footprint()/2)
}

// maxRestore returns the largest footprint that a restored tree may have, or 0 if there is no
// limit. It leaves a margin, because a cluster can slightly exceed its own cap.
func (m *memoryMonitor) maxRestore() int64 {
	c := m.budget.Cap().Bytes
	if c == 0 {
		return 0
	}
	return max(1, c+c/8-(m.budget.Used()-m.tree.Footprint()))
}
