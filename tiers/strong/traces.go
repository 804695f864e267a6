package strong

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// TracedStep is what a leader or its disk took for a txn that is part of a trace.
type TracedStep struct {
	Parent     string // the step above it: see tiers.WithTrace
	Name       string
	Begin, End time.Time
	Leader     string
	Entry      uint64 // of the log
	Txns       int    // in that entry
	Err        error
}

const (
	maxTraced  = 1000 // txns that a leader waits for
	recentLogs = 256  // entries, and writes to the disk, that a leader remembers
)

// traces tell Config.Trace what the leader took for txns that are part of a trace. The member that
// has such a txn tells the leader its id beside it: the log has nothing of that. A nil traces does
// nothing.
type traces struct {
	*engine

	mu sync.Mutex
	// wanted are the txns that have not been committed yet, with the steps above them. Guarded by
	// mu.
	wanted  map[tiers.WriteID]string
	entries [recentLogs]tracedEntry // guarded by mu; a ring
	entry   int                     // guarded by mu; where the next one goes
	writes  [recentLogs]tracedWrite // guarded by mu; a ring
	write   int                     // guarded by mu
	took    time.Duration           // guarded by mu; of the write that is being told of
}

// tracedEntry is an entry of the log whose end the leader knows.
type tracedEntry struct {
	index      uint64 // 0: there is none
	begin, end time.Time
	err        error
	batches    []tracedBatch
	txns       int
}

// tracedBatch are the txns from first on that a member has sent together.
type tracedBatch struct {
	from  tree.Origin
	first uint64
	count int
}

// tracedWrite is a write to the log, up to an index.
type tracedWrite struct {
	last       uint64
	begin, end time.Time
}

// newTraces returns nil if nobody is told.
func newTraces(e *engine) *traces {
	if e.cfg.Trace == nil {
		return nil
	}
	return &traces{engine: e, wanted: make(map[tiers.WriteID]string)}
}

// tracedTxn tells the leader that a txn is part of a trace.
type tracedTxn struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Member      uint32
	Incarnation uint32
	Number      uint64
	Parent      string
}

// follow asks the leader to tell of a txn, if it is part of a trace.
func (t *traces) register(ctx context.Context, p *tiers.Pending) {
	if t == nil || p.Write() == (tiers.WriteID{}) {
		return
	}
	parent := tiers.TraceOf(ctx)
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
	if err != nil || leader == "" { // nothing depends on it
		return
	}
	t.peers.Bulk(leader).Go(methodTrace, body, func([]byte, error) {}) // an older leader refuses it
}

// maxParent bounds what others may have a leader keep, in bytes. A traceparent has 55.
const maxParent = 100

// handle takes what another member asks for.
func (t *traces) handle(body []byte) error {
	var x tracedTxn
	if err := wire.Unmarshal(body, &x); err != nil || t == nil || len(x.Parent) > maxParent {
		return err
	}
	t.track(tiers.WriteID{Member: x.Member, Incarnation: x.Incarnation, Number: x.Number}, x.Parent)
	return nil
}

// want tells of a txn, now or when it is committed.
func (t *traces) track(id tiers.WriteID, parent string) {
	var told []func()
	t.mu.Lock()
	for i := range t.entries {
		if e := &t.entries[i]; e.has(id) {
			told = append(told, t.spanEmitter(parent, e))
		}
	}
	if len(told) == 0 && len(t.wanted) < maxTraced {
		t.wanted[id] = parent
	}
	t.mu.Unlock()
	for _, tell := range told {
		tell()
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

// committed notes the end of an entry that this member has proposed.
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
	var told []func()
	t.mu.Lock()
	t.entries[t.entry] = e
	t.entry = (t.entry + 1) % recentLogs
	for id, parent := range t.wanted {
		if e.has(id) {
			told = append(told, t.spanEmitter(parent, &e))
		}
		if e.has(id) || err != nil { // it may be sent to another leader
			delete(t.wanted, id)
		}
	}
	t.mu.Unlock()
	for _, tell := range told {
		tell()
	}
}

// story returns what tells of an entry and of its way to the disk. Callers hold mu.
func (t *traces) spanEmitter(parent string, e *tracedEntry) (tell func()) {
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

// wrote notes how long the write took of which stored tells next.
func (t *traces) wrote(took time.Duration) {
	if t != nil {
		t.mu.Lock()
		t.took = took
		t.mu.Unlock()
	}
}

// stored notes that the log has all entries up to last.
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
