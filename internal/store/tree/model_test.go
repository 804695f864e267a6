package tree

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/store/control"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// model is a naive reference implementation of the tree. It copies its map for each transaction,
// and finds children by scanning all paths.
type model struct {
	zxid     tiers.Zxid
	at       int64
	znodes   map[string]modelZnode
	sessions map[tiers.SessionID]Origin
	ended    map[tiers.SessionID]bool
	events   []string
	enforce  bool

	autoCreates bool // the feature level is at least 4

	pasts        map[string][]modelRevision // nil if history is disabled
	author, note string                     // the author and note of the current transaction
}

type modelZnode struct {
	data    string
	null    bool
	acl     []tiers.ACL
	stat    tiers.Stat
	created int32
	mode    tiers.CreateMode
	ttl     int64
}

func newModel() *model {
	m := &model{znodes: map[string]modelZnode{}, sessions: map[tiers.SessionID]Origin{},
		ended: map[tiers.SessionID]bool{}}
	m.znodes["/"] = modelZnode{acl: tiers.OpenACL, stat: tiers.Stat{Cversion: -1, NumChildren: 1}}
	m.znodes["/zookeeper"] = modelZnode{acl: tiers.OpenACL,
		stat: tiers.Stat{Cversion: -2, NumChildren: 2}}
	m.znodes["/zookeeper/quota"] = modelZnode{acl: tiers.OpenACL}
	m.znodes["/zookeeper/config"] = modelZnode{acl: []tiers.ACL{{Perms: 1,
		Who: tiers.Identity{Scheme: "world", ID: "anyone"}}}, stat: tiers.Stat{Aversion: -1}}
	return m
}

func (m *model) copy() *model {
	return &model{m.zxid, m.at, maps.Clone(m.znodes), maps.Clone(m.sessions), maps.Clone(m.ended),
		nil, m.enforce, m.autoCreates, maps.Clone(m.pasts), m.author, m.note}
}

// apply returns the model after txn. If txn fails, index identifies the failed operation.
func (m *model) apply(at int64, from Origin, txn *tiers.Txn) (after *model, results []tiers.Result, index int, err error) {
	m.at = max(m.at, at)
	n := m.copy()
	n.zxid++
	n.author, n.note = callerNames(txn), txn.Note
	if len(txn.Ops) == 0 { // the session is still checked
		_, err = n.op(from, txn, &tiers.Op{Kind: tiers.OpKind(99)})
	}
	if err != nil {
		return m, nil, 0, err
	}
	for i := range txn.Ops {
		op := &txn.Ops[i]
		var r tiers.Result
		r, err = n.op(from, txn, op)
		if errors.Is(err, tiers.ErrNoNode) && m.autoCreates {
			r, err = n.autoCreate(txn, op)
		}
		if err != nil {
			m.events = nil
			return m, nil, i, err
		}
		results = append(results, r)
	}
	return n, results, 0, nil
}

func (m *model) may(path string, perm tiers.Perm, caller []tiers.Identity) bool {
	for _, a := range m.znodes[path].acl {
		if a.Perms&perm != 0 && (a.Who.Scheme == "world" || slices.Contains(caller, a.Who)) {
			return true
		}
	}
	return slices.Contains(caller, tiers.Identity{Scheme: "super"})
}

func (m *model) event(e tiers.EventType, path string) {
	m.events = append(m.events, fmt.Sprint(e, " ", path, " ", m.zxid))
}

func (m *model) op(from Origin, txn *tiers.Txn, op *tiers.Op) (r tiers.Result, err error) {
	s := txn.Session
	host, live := m.sessions[s]
	if op.Kind == tiers.OpOpenSession {
		if m.ended[s] {
			return r, tiers.ErrSessionExpired
		}
		m.sessions[s] = from
		return r, nil
	}
	if m.ended[s] {
		return r, tiers.ErrSessionExpired
	}
	if live && host != from {
		return r, tiers.ErrSessionMoved
	}
	z, exists := m.znodes[op.Path]
	switch op.Kind {
	case tiers.OpCloseSession:
		m.end(s)
	case tiers.OpCreate:
		return m.create(txn, op)
	case tiers.OpDelete:
		parent := op.Path[:max(strings.LastIndex(op.Path, "/"), 1)]
		if _, ok := m.znodes[parent]; !ok {
			return r, tiers.ErrNoNode
		}
		switch {
		case op.Path == "/":
			return r, tiers.ErrBadArguments
		case !m.may(parent, tiers.PermDelete, txn.Caller):
			return r, tiers.ErrNoAuth
		case !exists:
			return r, tiers.ErrNoNode
		case op.Version != -1 && op.Version != z.stat.Version:
			return r, tiers.ErrBadVersion
		case z.stat.NumChildren > 0:
			return r, tiers.ErrNotEmpty
		}
		m.remove(op.Path)
	case tiers.OpSetData:
		switch {
		case !exists:
			return r, tiers.ErrNoNode
		case !m.may(op.Path, tiers.PermWrite, txn.Caller):
			return r, tiers.ErrNoAuth
		case m.exceedsQuota(op.Path, 0, len(op.Data)-len(z.data)):
			return r, tiers.ErrQuotaExceeded
		case op.Version != -1 && op.Version != z.stat.Version:
			return r, tiers.ErrBadVersion
		}
		grown := len(op.Data) - len(z.data)
		z.data, z.null = string(op.Data), op.Data == nil
		z.stat.Version++
		z.stat.Mzxid, z.stat.Mtime, z.stat.DataLength = m.zxid, m.at, int32(len(op.Data))
		was := m.znodes[op.Path]
		m.znodes[op.Path] = z
		m.version(op.Path, &was, false)
		m.account(op.Path, 0, grown)
		m.event(tiers.NodeDataChanged, op.Path)
		r.Stat = z.stat
	case tiers.OpSetACL:
		switch {
		case !exists:
			return r, tiers.ErrNoNode
		case !m.may(op.Path, tiers.PermAdmin, txn.Caller):
			return r, tiers.ErrNoAuth
		case op.Version != -1 && op.Version != z.stat.Aversion:
			return r, tiers.ErrBadVersion
		}
		z.acl = op.ACL
		z.stat.Aversion++
		m.znodes[op.Path] = z
		r.Stat = z.stat
	case tiers.OpCheck:
		switch {
		case !exists:
			return r, tiers.ErrNoNode
		case !m.may(op.Path, tiers.PermRead, txn.Caller):
			return r, tiers.ErrNoAuth
		case op.Version != -1 && op.Version != z.stat.Version:
			return r, tiers.ErrBadVersion
		}
	}
	return r, nil
}

func (m *model) create(txn *tiers.Txn, op *tiers.Op) (r tiers.Result, err error) {
	_, live := m.sessions[txn.Session]
	owned := op.Mode == tiers.Ephemeral || op.Mode == tiers.EphemeralSequential
	parent := op.Path[:max(strings.LastIndex(op.Path, "/"), 1)]
	p, ok := m.znodes[parent]
	path := op.Path
	if op.Mode == 2 || op.Mode == 3 || op.Mode == 6 || op.Mode == 7 {
		path += fmt.Sprintf("%010d", p.created)
	}
	_, exists := m.znodes[path]
	switch {
	case owned && !live:
		return r, tiers.ErrSessionExpired
	case !ok:
		return r, tiers.ErrNoNode
	case !m.may(parent, tiers.PermCreate, txn.Caller):
		return r, tiers.ErrNoAuth
	case exists:
		return r, tiers.ErrNodeExists
	case p.stat.EphemeralOwner != 0:
		return r, tiers.ErrEphemeral
	case m.exceedsQuota(path, 1, len(op.Data)):
		return r, tiers.ErrQuotaExceeded
	}
	z := modelZnode{data: string(op.Data), null: op.Data == nil, acl: op.ACL, mode: op.Mode,
		ttl: op.TTL.Milliseconds()}
	z.stat = tiers.Stat{Czxid: m.zxid, Mzxid: m.zxid, Pzxid: m.zxid, Ctime: m.at, Mtime: m.at,
		DataLength: int32(len(op.Data))}
	if owned {
		z.stat.EphemeralOwner = txn.Session
	}
	m.znodes[path] = z
	m.version(path, nil, false)
	p.created++
	p.stat.Cversion++
	p.stat.NumChildren++
	p.stat.Pzxid = m.zxid
	m.znodes[parent] = p
	m.account(path, 1, len(op.Data))
	m.recount(path)
	m.event(tiers.NodeCreated, path)
	m.event(tiers.NodeChildrenChanged, parent)
	return tiers.Result{Path: path, Stat: z.stat}, nil
}

// autoCreate applies op, which has failed with ErrNoNode, by recursively creating what it lacks.
func (m *model) autoCreate(txn *tiers.Txn, op *tiers.Op) (tiers.Result, error) {
	if op.AutoCreate.Levels == 0 || strings.HasPrefix(op.Path, "/zookeeper/") ||
		op.Kind != tiers.OpCreate && (op.Kind != tiers.OpSetData || op.Version != tiers.AnyVersion) {
		return tiers.Result{}, tiers.ErrNoNode
	}
	missing := tiers.Op{Kind: tiers.OpCreate, Path: tiers.ParentPath(op.Path), ACL: tiers.OpenACL}
	if op.Kind == tiers.OpSetData {
		missing.Path, missing.Data = op.Path, op.Data
	}
	missing.AutoCreate.Levels = op.AutoCreate.Levels - 1
	r, err := m.create(txn, &missing)
	if errors.Is(err, tiers.ErrNoNode) {
		r, err = m.autoCreate(txn, &missing)
	}
	if err != nil || op.Kind == tiers.OpSetData {
		return r, err
	}
	return m.create(txn, op)
}

func (m *model) remove(path string) {
	parent := path[:max(strings.LastIndex(path, "/"), 1)]
	was := m.znodes[path]
	size := len(was.data)
	m.version(path, &was, true)
	delete(m.znodes, path)
	defer func() { m.account(path, -1, -size) }()
	p := m.znodes[parent]
	p.stat.Cversion++
	p.stat.NumChildren--
	p.stat.Pzxid = m.zxid
	m.znodes[parent] = p
	m.event(tiers.NodeDeleted, path)
	m.event(tiers.NodeChildrenChanged, parent)
}

func (m *model) end(s tiers.SessionID) {
	if _, live := m.sessions[s]; !live {
		return
	}
	for _, path := range slices.Sorted(maps.Keys(m.znodes)) {
		if m.znodes[path].stat.EphemeralOwner == s {
			m.remove(path)
		}
	}
	delete(m.sessions, s)
	m.ended[s] = true
}

// eventLog is a Watcher that records events as text.
type eventLog struct{ events []string }

func (l *eventLog) Notify(ev tiers.Event) {
	l.events = append(l.events, fmt.Sprint(ev.Type, " ", ev.Path, " ", ev.Zxid))
}

// arm watches every path that exists in the model or occurs in events.
func (l *eventLog) arm(t *Tree, m *model, events []string) {
	t.Hub().Add("/", tiers.ScopeRecursive, l)
	for path := range m.znodes {
		t.Hub().Add(path, tiers.ScopePersistent, l)
	}
	for _, e := range events {
		t.Hub().Add(strings.Fields(e)[1], tiers.ScopePersistent, l)
	}
}

func TestTreeMatchesModel(t *testing.T) {
	longtest.Require(t)
	outcomes, reaped, exceeded, refusals, versions := map[error]int{}, 0, 0, 0, 0
	for seed := range uint64(60) {
		w := txnGenerator{rand.New(rand.NewPCG(seed, 1))}
		tr, now := New(), newModel()
		if seed%3 > 0 {
			now.pasts = map[string][]modelRevision{}
			now.autoCreates = true
			tr.Raise(NewestLevel)
			tr.SetHistory(histories)
		}
		excesses := 0
		tr.OnExcess(func(x Excess) {
			excesses++
			if x.Used <= x.Limit || x.Limit < 0 || x.Hard && now.enforce {
				t.Errorf("seed %d: OnExcess received %+v, want usage above a limit that is not enforced",
					seed, x)
			}
		})
		var numbers [3]uint64
		for step := range 300 {
			from := Origin{Member: uint32(1 + w.IntN(2)), Incarnation: 1}
			at, txn := int64(w.IntN(50)+step), w.txn(4+step/30)
			txn.Note = []string{"", "why"}[step%2]
			for i := range txn.Ops {
				txn.Ops[i].AutoCreate.Levels = uint16(max(w.IntN(8)-4, 0))
			}
			if seed%2 == 1 && step%60 == 0 {
				txn = w.quotaTxn()
			}
			if tr.Level() >= Level3 && control.ChangesQuotas(txn) {
				txn.Caller = []tiers.Identity{{Scheme: "super"}} // the model does not authorize quotas
			}
			before := now
			before.enforce = w.IntN(3) > 0
			tr.EnforceQuota(before.enforce)
			m, results, index, want := before.apply(at, from, txn)
			watcher := &eventLog{}
			watcher.arm(tr, before, m.events)
			numbers[from.Member]++
			early, refused := tr.Refusal(from, txn)
			_, predicted := tr.Predict(from, 0, txn)
			receipt, err := tr.Apply(at, from, numbers[from.Member], txn)
			if predicted != nil && fmt.Sprint(predicted) != fmt.Sprint(err) {
				t.Fatalf("seed %d, step %d: Predict(%+v) = %v, want %v", seed, step, txn, predicted, err)
			}
			if refused != nil {
				refusals++
				sameRefusal(t, txn, early, receipt, refused, err)
			}
			tr.Hub().Remove("", tiers.ScopeAny, watcher)
			desc := fmt.Sprintf("seed %d, step %d, %+v", seed, step, txn)
			switch {
			case !errors.Is(err, want) || (want == nil) != (err == nil):
				t.Fatalf("%s: Apply = %v, want %v", desc, err, want)
			case want == nil && !reflect.DeepEqual(append([]tiers.Result{}, results...),
				receipt.Results):
				t.Fatalf("%s: results =\n%+v, want\n%+v", desc, receipt.Results, results)
			case want != nil && !failedAt(receipt.Results, index, want):
				t.Fatalf("%s: results = %+v, want op %d to fail", desc, receipt.Results, index)
			case receipt.Zxid != m.zxid:
				t.Fatalf("%s: zxid = %v, want %v", desc, receipt.Zxid, m.zxid)
			case !slices.Equal(watcher.events, m.events):
				t.Fatalf("%s: events =\n%v, want\n%v", desc, watcher.events, m.events)
			}
			m.events, now = nil, m
			outcomes[want]++
			if w.IntN(40) == 0 {
				m.expire(tr, tiers.SessionID(1+w.IntN(4+step/30)))
			}
			if w.IntN(20) == 0 {
				reaped += m.reap(t, tr, at, desc)
			}
			if step%10 == 0 {
				m.compare(t, tr, desc)
			}
		}
		now.compare(t, tr, fmt.Sprint("seed ", seed))
		exceeded += excesses
		back := New()
		if err := back.Restore(bytes.NewReader(snapshotOf(t, tr))); err != nil {
			t.Fatal(err)
		}
		now.compare(t, back, fmt.Sprintf("seed %d, restored", seed))
		if tr.Stats() != back.Stats() {
			t.Errorf("seed %d: Stats() after Restore = %+v, want %+v",
				seed, back.Stats(), tr.Stats())
		}
		versions += back.Stats().Versions
	}
	checkOutcomes(t, outcomes)
	if versions < 150 {
		t.Errorf("%d versions were retained, want at least 150", versions)
	}
	if reaped < 50 || exceeded < 20 || refusals < 50 {
		t.Errorf("%d znodes reaped, %d limits exceeded, %d transactions rejected; want at least 50, 20, 50",
			reaped, exceeded, refusals)
	}
}

// checkOutcomes verifies that the random transactions covered every kind of result.
func checkOutcomes(t *testing.T, outcomes map[error]int) {
	for _, err := range []error{nil, tiers.ErrNoNode, tiers.ErrNodeExists, tiers.ErrNoAuth,
		tiers.ErrBadVersion, tiers.ErrNotEmpty,
		tiers.ErrEphemeral, tiers.ErrSessionExpired, tiers.ErrSessionMoved, tiers.ErrBadArguments, tiers.ErrQuotaExceeded} {
		if outcomes[err] < 5 {
			t.Errorf("result %v occurred %d times, want at least 5", err, outcomes[err])
		}
	}
	t.Log(outcomes)
}

// expire expires a session in both the tree and the model.
func (m *model) expire(tr *Tree, id tiers.SessionID) {
	info, _ := tr.Session(id)
	tr.Expire(0, []Expiry{{id, info.Since}, {id, info.Since}})
	if _, live := m.sessions[id]; live {
		m.author, m.note = callerNames(&tiers.Txn{}), ""
		m.zxid++
		m.end(id)
	}
	m.events = nil
}

func failedAt(rs []tiers.Result, at int, err error) bool {
	for i, r := range rs {
		want := tiers.ErrRolledBack
		switch {
		case i == at:
			want = err
		case i > at:
			want = tiers.ErrNotTried
		}
		if !errors.Is(r.Err, want) || r.Path != "" || r.Stat != (tiers.Stat{}) {
			return false
		}
	}
	return true
}

// compare checks all readable state and statistics of the tree against the model.
func (m *model) compare(t *testing.T, tr *Tree, when string) {
	t.Helper()
	super := []tiers.Identity{{Scheme: "super"}}
	bytes, ephemerals := 0, map[tiers.SessionID]int{}
	for path, want := range m.znodes {
		v, err := tr.Read(tiers.Query{Path: path, Want: tiers.WantData, Caller: super})
		if err != nil || string(v.Data) != want.data || v.Stat != want.stat || v.Zxid != m.zxid {
			t.Fatalf("%s: Read(%s) = %q %+v, %v; want %q %+v",
				when, path, v.Data, v.Stat, err, want.data, want.stat)
		}
		if want.stat.Czxid != 0 && (v.Data == nil) != want.null {
			t.Fatalf("%s: data of %s = %#v, want nil = %v", when, path, v.Data, want.null)
		}
		if v, _ = tr.Read(tiers.Query{Path: path, Want: tiers.WantACL,
			Caller: super}); !slices.Equal(v.ACL, want.acl) {
			t.Fatalf("%s: ACL of %s = %v, want %v", when, path, v.ACL, want.acl)
		}
		var kids []string
		for other := range m.znodes {
			if i := strings.LastIndex(other, "/"); other != "/" && other[:max(i, 1)] == path {
				kids = append(kids, other[i+1:])
			}
		}
		slices.Sort(kids)
		if v, _ = tr.Read(tiers.Query{Path: path, Want: tiers.WantChildren,
			Caller: super}); !slices.Equal(v.Children, kids) {
			t.Fatalf("%s: children of %s = %v, want %v", when, path, v.Children, kids)
		}
		below := int32(0)
		for other := range m.znodes {
			if other != path && strings.HasPrefix(other, strings.TrimSuffix(path, "/")+"/") {
				below++
			}
		}
		if v, err = tr.Read(tiers.Query{Path: path, Want: tiers.WantDescendants,
			Caller: super}); err != nil || v.Count != below {
			t.Fatalf("%s: descendants of %s = %d, %v; want %d", when, path, v.Count, err, below)
		}
		bytes += len(want.data)
		if want.stat.EphemeralOwner != 0 {
			ephemerals[want.stat.EphemeralOwner]++
		}
	}
	all := 0
	for id := range m.sessions {
		all += ephemerals[id]
		m.compareEphemerals(t, tr, id, when)
		if info, status := tr.Session(id); status != SessionLive || info.Host != m.sessions[id] ||
			info.Ephemerals != ephemerals[id] {
			t.Fatalf("%s: Session(%v) = %+v, %v; want it live at %v with %d ephemerals",
				when, id, info, status, m.sessions[id], ephemerals[id])
		}
	}
	for id := range m.ended {
		if _, status := tr.Session(id); status != SessionEnded {
			t.Fatalf("%s: status of session %v = %v, want SessionEnded", when, id, status)
		}
	}
	want := Stats{Znodes: len(m.znodes), Ephemerals: all, Sessions: len(m.sessions),
		DataBytes: int64(bytes)}
	want.Versions, want.PastBytes = m.compareHistories(t, tr, when), tr.Stats().PastBytes
	if st := tr.Stats(); st != want {
		t.Fatalf("%s: Stats() = %+v, want %+v", when, st, want)
	}
	lists := map[string]bool{}
	for _, z := range m.znodes {
		lists[fmt.Sprint(z.acl)] = true
	}
	delete(lists, fmt.Sprint(tiers.OpenACL))
	if len(tr.acls.used) != len(lists) {
		t.Fatalf("%s: %d interned ACLs, want %d", when, len(tr.acls.used), len(lists))
	}
}

func (m *model) compareEphemerals(t *testing.T, tr *Tree, id tiers.SessionID, when string) {
	t.Helper()
	for _, prefix := range []string{"", "/", "/a", "/a/x", "/a/x-", "/b/"} {
		var want []string
		for path, z := range m.znodes {
			if z.stat.EphemeralOwner == id && strings.HasPrefix(path, prefix) {
				want = append(want, path)
			}
		}
		slices.Sort(want)
		v, err := tr.Read(tiers.Query{Path: prefix, Want: tiers.WantEphemerals, Session: id})
		if err != nil || !slices.Equal(v.Children, want) {
			t.Fatalf("%s: ephemerals of session %v with prefix %q = %q, %v; want %q",
				when, id, prefix, v.Children, err, want)
		}
	}
}
