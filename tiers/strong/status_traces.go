package strong

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// TracedStep is a tracing span that the leader records for the commit or the disk write of a traced
// transaction.
type TracedStep struct {
	Parent     string // parent span, as a W3C traceparent
	Name       string
	Begin, End time.Time
	Leader     string
	Entry      uint64 // index of the log entry that contains the transaction
	Txns       int    // number of transactions in that entry
	Err        error
}

const (
	maxTraced  = 1000 // limit on traced transactions awaiting commit
	recentLogs = 256  // number of recent entries and disk writes that are remembered
)

// traces reports the leader's spans for traced transactions to Config.Trace. Trace IDs are not
// stored in the log; the member that submits a traced transaction sends its ID to the leader in a
// separate RPC. A nil *traces disables tracing.
type traces struct {
	*engine

	mu sync.Mutex
	// wanted maps traced transactions that are not yet committed to their parent spans. mu guards
	// this and all following fields.
	wanted  map[tiers.WriteID]string
	entries [recentLogs]tracedEntry // ring buffer of recent entries
	entry   int                     // next position in entries
	writes  [recentLogs]tracedWrite // ring buffer of recent disk writes
	write   int                     // next position in writes
	took    time.Duration           // duration of the latest disk write
}

// tracedEntry records the timing of a proposed log entry that has committed or failed.
type tracedEntry struct {
	index      uint64 // 0 if the entry failed
	begin, end time.Time
	err        error
	batches    []tracedBatch
	txns       int
}

// tracedBatch identifies a range of consecutively numbered transactions from one start of a member.
type tracedBatch struct {
	from  tree.Origin
	first uint64
	count int
}

// tracedWrite records the timing of a disk write and the last log index that it stored.
type tracedWrite struct {
	last       uint64
	begin, end time.Time
}

// newTraces returns nil if tracing is disabled.
func newTraces(e *engine) *traces {
	if e.cfg.Trace == nil {
		return nil
	}
	return &traces{engine: e, wanted: make(map[tiers.WriteID]string)}
}

// tracedTxn is the request that asks the leader to record spans for a transaction.
type tracedTxn struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Member      uint32
	Incarnation uint32
	Number      uint64
	Parent      string
}

// register asks the leader to record spans for the transaction p, if ctx carries a trace.
func (t *traces) register(ctx context.Context, p *tiers.Pending) {
	if t == nil || p.Write() == (tiers.WriteID{}) {
		return
	}
	parent := sideband.TraceOf(ctx)
	if parent == "" || len(parent) > maxParent {
		return
	}
	leader := t.epoch().leader
	if leader == t.cfg.Name {
		t.track(p.Write(), parent)
		return
	}
	id := p.Write()
	body, err := wire.Marshal(&tracedTxn{Member: id.Member, Incarnation: id.Incarnation,
		Number: id.Number, Parent: parent})
	if err != nil || leader == "" { // tracing is best effort
		return
	}
	t.peers.Bulk(leader).Go(methodTrace, body, func([]byte, error) {})
}

// maxParent limits the length in bytes of a parent span ID that the leader stores. A W3C
// traceparent has 55 bytes.
const maxParent = 100

// handle serves another member's request to trace a transaction.
func (t *traces) handle(body []byte) error {
	var x tracedTxn
	if err := wire.Unmarshal(body, &x); err != nil || t == nil || len(x.Parent) > maxParent {
		return err
	}
	t.track(tiers.WriteID{Member: x.Member, Incarnation: x.Incarnation, Number: x.Number}, x.Parent)
	return nil
}

// track emits the spans for a transaction, immediately if it was recently committed and otherwise
// when it commits.
func (t *traces) track(id tiers.WriteID, parent string) {
	var emitters []func()
	t.mu.Lock()
	for i := range t.entries {
		if e := &t.entries[i]; e.has(id) {
			emitters = append(emitters, t.spanEmitter(parent, e))
		}
	}
	if len(emitters) == 0 && len(t.wanted) < maxTraced {
		t.wanted[id] = parent
	}
	t.mu.Unlock()
	for _, emit := range emitters {
		emit()
	}
}

func (e *tracedEntry) has(id tiers.WriteID) bool {
	for i := range e.batches {
		b := &e.batches[i]
		if b.from == (tree.Origin{Member: id.Member, Incarnation: id.Incarnation}) &&
			id.Number >= b.first && id.Number < b.first+uint64(b.count) {
			return true
		}
	}
	return false
}

// committed records that an entry proposed by this member has committed or failed, and emits the
// spans of its traced transactions.
func (t *traces) committed(x *tree.Entry, f raft.IndexFuture, begin time.Time, err error) {
	if t == nil {
		return
	}
	e := tracedEntry{begin: begin, end: time.Now(), err: err}
	if err == nil {
		e.index = f.Index()
	}
	for i := range x.Batches {
		b := &x.Batches[i]
		e.batches = append(e.batches, tracedBatch{b.Origin, b.First, len(b.Txns)})
		e.txns += len(b.Txns)
	}
	var emitters []func()
	t.mu.Lock()
	t.entries[t.entry] = e
	t.entry = (t.entry + 1) % recentLogs
	for id, parent := range t.wanted {
		if e.has(id) {
			emitters = append(emitters, t.spanEmitter(parent, &e))
		}
		if e.has(id) || err != nil { // after a failure, the rest may go to another leader
			delete(t.wanted, id)
		}
	}
	t.mu.Unlock()
	for _, emit := range emitters {
		emit()
	}
}

// spanEmitter returns a function that emits the commit span and the disk write span of e. The
// caller must hold t.mu, and must call the function after releasing it.
func (t *traces) spanEmitter(parent string, e *tracedEntry) (emit func()) {
	s := TracedStep{Parent: parent, Name: "strata commit", Begin: e.begin, End: e.end,
		Leader: t.cfg.Name, Entry: e.index, Txns: e.txns, Err: e.err}
	var disk tracedWrite
	for _, w := range t.writes {
		if w.last >= e.index && !w.end.Before(e.begin) && (disk.last == 0 || w.last < disk.last) {
			disk = w
		}
	}
	index := e.index
	return func() {
		s.Parent = t.cfg.Trace(s)
		if disk.last > 0 && index > 0 {
			s.Name, s.Begin, s.End, s.Err = "strata write to disk", disk.begin, disk.end, nil
			t.cfg.Trace(s)
		}
	}
}

// wrote remembers how long the latest write to the Raft log took, for the tracing span of that disk
// write; see traces.stored.
func (t *traces) wrote(took time.Duration) {
	if t != nil {
		t.mu.Lock()
		t.took = took
		t.mu.Unlock()
	}
}

// stored records the timing of the disk write that stored the log up to the given index, for use in
// tracing spans.
func (t *traces) stored(last uint64) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.writes[t.write] = tracedWrite{last, now.Add(-t.took), now}
	t.write = (t.write + 1) % recentLogs
}
