package strong

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// consensusMonitor observes the disks, connections and tiers of a faultCluster. It passes each step
// to a raftChecker and then to the fault injector. It is safe for concurrent use.
type consensusMonitor struct {
	names       []string
	start       time.Time
	inject      func(consensusStep) simdisk.Injection
	onViolation func() // called once, at the first violation; must not block
	// mechanisms holds the counts of package wiretap. Read it only after the cluster has stopped.
	mechanisms map[string]int

	// mu guards the following fields. It is acquired after the locks of the cluster and its disks.
	mu      sync.Mutex
	checker *raftChecker
	tiers   map[string]*Tier // the processes that have not crashed
	trace   []traceLine      // the steps and faults up to the first violation
	steps   int
	muted   bool // the trace omits messages, so that a livelock does not displace its cause
	failed  bool
}

// maxSteps is about 40 times the length of a typical seed.
const maxSteps = 500_000

// traceLine is a line of the schedule, which is formatted only if the seed fails.
type traceLine struct {
	at     time.Duration
	format string
	args   []any
}

// attach installs the monitor's hooks. It must be called before the first member starts.
func (o *consensusMonitor) attach(c *faultCluster, latency func(from, to string) time.Duration) {
	o.mechanisms = make(map[string]int)
	counter := wiretap.New(func(subject string, n int) { o.mechanisms[subject] += n })
	o.names, o.start = c.Members(), time.Now()
	o.checker, o.tiers = newRaftChecker(o.names), make(map[string]*Tier)
	nameOf := make(map[string]string)
	for _, m := range c.members {
		nameOf[m.ip] = m.name
		m.disk.SetHooks(simdisk.Hooks{
			Intercept: func(call simdisk.Call) simdisk.Injection { return o.onCall(m.name, call) },
			Changed:   func(s simdisk.Contents, crashed bool) { o.onChange(m.name, s, crashed) },
		})
	}
	c.onStart = o.onStart
	c.net.SetTaps(func(dialer, listener string) simnet.Tap {
		stream := counter.NewStream(dialer, listener)
		return func(data []byte, reply bool) time.Duration {
			from, to := nameOf[dialer], nameOf[listener]
			if reply {
				from, to = to, from
			}
			messages, err := stream.Observe(data, reply)
			if err != nil {
				o.failf(wireFormat, "%v", err)
			}
			return latency(from, to) + o.onSend(from, to, messages)
		}
	})
}

// observe records the status of all members and then runs record, with o.mu held.
func (o *consensusMonitor) observe(record func(*raftChecker)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.checker
	o.steps++
	for _, name := range o.names {
		if tier := o.tiers[name]; tier != nil {
			c.recordStatus(name, readRaftStatus(tier))
			// A member that is stopping may give up a stalled write of its term.
			err := tier.disk.Damage()
			if err != nil && !strings.Contains(err.Error(), "during shutdown") {
				c.failf(noHalt, "%s halted: %v", name, err)
			}
		}
	}
	record(c)
	if o.steps == maxSteps {
		c.failf(convergence, "the cluster is in a livelock: it has taken %d steps", maxSteps)
	}
	if len(c.violations) > 0 && !o.failed {
		o.failed = true
		o.onViolation()
	}
}

func readRaftStatus(tier *Tier) raftStatus {
	r := tier.raft
	s := raftStatus{
		term: r.CurrentTerm(), commit: r.CommitIndex(), lastIndex: r.LastIndex(),
		voters: func() []string { return votersOf(tier.configuration()) },
	}
	s.leader = r.State() == raft.Leader && r.CurrentTerm() == s.term
	return s
}

func (o *consensusMonitor) failf(p property, format string, args ...any) {
	o.observe(func(c *raftChecker) { c.failf(p, format, args...) })
}

// tracef adds a line to the schedule.
func (o *consensusMonitor) tracef(format string, args ...any) {
	o.observe(func(*raftChecker) { o.tracefLocked(format, args...) })
}

func (o *consensusMonitor) tracefLocked(format string, args ...any) {
	if !o.failed {
		o.trace = append(o.trace, traceLine{time.Since(o.start), format, args})
	}
}

func (o *consensusMonitor) muteTrace(muted bool) {
	o.mu.Lock()
	o.muted = muted
	o.mu.Unlock()
}

// formatTrace returns the last n lines of the schedule.
func (o *consensusMonitor) formatTrace(n int) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	var b strings.Builder
	for _, l := range o.trace[max(0, len(o.trace)-n):] {
		fmt.Fprintf(&b, "%10.6f %s\n", l.at.Seconds(), fmt.Sprintf(l.format, l.args...))
	}
	return b.String()
}

// hasCrashed reports whether the process of a tier has crashed or exited.
func (o *consensusMonitor) hasCrashed(tier *Tier) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tiers[tier.cfg.Name] != tier
}

func (o *consensusMonitor) onStart(name string, tier *Tier) {
	o.observe(func(*raftChecker) {
		o.tiers[name] = tier
		o.tracefLocked("%s starts in term %d", name, tier.raft.CurrentTerm())
	})
	// The first callback may run on this goroutine, where the tree can change concurrently. The
	// later ones run on the goroutine that applies the log.
	tier.applied.onReach(tier.applied.load()+1, func() { o.watchApplied(name, tier) })
}

// watchApplied checks the state of a tier after each entry or snapshot that it applies.
func (o *consensusMonitor) watchApplied(name string, tier *Tier) {
	tier.applied.onReach(tier.applied.load()+1, func() {
		index, stats := tier.applied.load(), tier.tree.Stats()
		digest := fmt.Sprintf(
			"zxid %v, %d znodes, %d bytes", tier.tree.Zxid(), stats.Znodes, stats.DataBytes,
		)
		o.observe(func(c *raftChecker) {
			if o.tiers[name] == tier && tier.applied.load() == index {
				c.recordApplied(name, index, digest)
			}
		})
		o.watchApplied(name, tier)
	})
}

func (o *consensusMonitor) onChange(name string, s simdisk.Contents, crashed bool) {
	o.observe(func(c *raftChecker) {
		if crashed {
			delete(o.tiers, name)
			c.recordStatus(name, raftStatus{})
		}
		c.recordDisk(name, storedState{
			term:     decodeStoredUint(s.Stable["CurrentTerm"]),
			voteTerm: decodeStoredUint(s.Stable["LastVoteTerm"]),
			log:      s.Log, snapshot: entryID{s.Snapshot.Index, s.Snapshot.Term},
		})
	})
}

func decodeStoredUint(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}

func (o *consensusMonitor) onCall(name string, call simdisk.Call) simdisk.Injection {
	s := consensusStep{member: name, second: call.Done, detail: describedCall(call)}
	o.observe(func(c *raftChecker) {
		s.kind = classifyCall(call, c.members[name].snapshot)
		if !call.Op.IsRead() {
			o.tracefLocked("%v", s)
		}
		c.recordEntries(name, call.Entries)
	})
	fault := o.inject(s)
	if call.Op == simdisk.AppendLog && call.Done {
		o.observe(func(c *raftChecker) {
			if c.members[name].failedFrom = 0; fault.Err != nil {
				c.members[name].failedFrom = call.Entries[0].Index
			}
		})
	}
	return fault
}

// classifyCall returns the kind of a storage call by a member with the given newest snapshot.
func classifyCall(call simdisk.Call, snapshot entryID) stepKind {
	isConfiguration := func(l *raft.Log) bool { return l.Type == raft.LogConfiguration }
	switch op := call.Op; {
	case op == simdisk.ReadStable:
		return readStable
	case op == simdisk.ReadLog:
		return readLog
	case op == simdisk.ReadSnapshot:
		return readSnapshot
	case op == simdisk.WriteStable && call.Key == "CurrentTerm":
		return writeTerm
	case op == simdisk.WriteStable && strings.Contains(strings.ToLower(call.Key), "vote"):
		return writeVote
	case op == simdisk.WriteStable:
		return writeOtherKey
	case op == simdisk.AppendLog && slices.ContainsFunc(call.Entries, isConfiguration):
		return appendConfiguration
	case op == simdisk.AppendLog:
		return appendEntries
	case op == simdisk.DeleteLog && call.High > snapshot.index:
		return truncateLog
	case op == simdisk.DeleteLog:
		return compactLog
	case op == simdisk.CommitSnapshot:
		return commitSnapshot
	case op == simdisk.RemoveSnapshot:
		return removeSnapshot
	}
	return writeSnapshot
}

// describedCall formats the arguments of a storage call.
type describedCall simdisk.Call

func (c describedCall) String() string {
	switch {
	case c.Op == simdisk.AppendLog:
		first, last := c.Entries[0], c.Entries[len(c.Entries)-1]
		return fmt.Sprintf("%v..%v", idOfEntry(first), idOfEntry(last))
	case c.Op == simdisk.DeleteLog:
		return fmt.Sprintf("%d..%d", c.Low, c.High)
	case c.Op == simdisk.ReadLog:
		return fmt.Sprint(c.Low)
	case c.Op == simdisk.WriteStable && len(c.Value) == 8:
		return fmt.Sprintf("%s=%d", c.Key, decodeStoredUint(c.Value))
	case c.Op == simdisk.WriteStable:
		return fmt.Sprintf("%s=%q", c.Key, c.Value)
	}
	return c.Key
}

// onSend handles a write that completes the given Raft messages, and returns its injected delay.
func (o *consensusMonitor) onSend(
	from, to string, messages []*wiretap.RaftMessage,
) (delay time.Duration) {
	if len(messages) == 0 {
		o.observe(func(*raftChecker) {})
		return o.inject(consensusStep{kind: sendOther, member: from, peer: to}).Delay
	}
	for _, message := range messages {
		m := newRaftMessage(message)
		s := consensusStep{
			kind: m.kind, member: from, peer: to, second: m.Response != nil, detail: m,
		}
		o.observe(func(c *raftChecker) {
			if m.kind != sendHeartbeat && !o.muted {
				o.tracefLocked("%v", s)
			}
			switch q := &m.Request; {
			case m.kind == sendVote && m.Response != nil && m.Response.Granted:
				c.recordVote(from, to, q.Term, entryID{q.LastLogIndex, q.LastLogTerm})
			case m.Response != nil:
			case q.Term == 0 && len(m.entries()) == 0: // Transport.Connect, which Raft rejects
			case m.kind == sendAppend || m.kind == sendHeartbeat || m.kind == sendSnapshot:
				c.recordEntries(from, m.entries())
				c.recordLeader(from, q.Term)
			}
		})
		delay += o.inject(s).Delay
	}
	return delay
}
