package history

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// builder constructs a history with explicit zxids.
type builder struct {
	rec     *Recorder
	a, b    *Client    // on different members
	watcher *eventChan // belongs to client a
}

func newBuilder() *builder {
	rec := New()
	return &builder{rec: rec, a: rec.Client("a", "m1", nil), b: rec.Client("b", "m2", nil),
		watcher: new(eventChan)}
}

var errLostResponse = &tiers.UnknownOutcomeError{Cause: errors.New("lost")}

// txn records a transaction that completes immediately at zxid z with results or err.
func (c *Client) txn(
	session tiers.SessionID, z tiers.Zxid, err error, results []tiers.Result, ops ...tiers.Op,
) {
	c.call(&tiers.Txn{Session: session, Ops: ops}, nil, false).complete(z, results, tiers.View{}, err)
}

func createOp(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data)}
}

func (c *Client) create(z tiers.Zxid, path, data string) {
	c.txn(0, z, nil, []tiers.Result{{Path: path, Stat: tiers.Stat{Czxid: z, Mzxid: z}}},
		createOp(path, data))
}

// createEphemeral records the creation of an ephemeral.
func (c *Client) createEphemeral(session tiers.SessionID, z tiers.Zxid, path string) {
	op := createOp(path, "")
	op.Mode = tiers.Ephemeral
	c.txn(session, z, nil,
		[]tiers.Result{{Path: path, Stat: tiers.Stat{Czxid: z, Mzxid: z, EphemeralOwner: session}}}, op)
}

func (c *Client) sequential(z tiers.Zxid, path, name string) {
	op := createOp(path, "")
	op.Mode = tiers.PersistentSequential
	c.txn(0, z, nil, []tiers.Result{{Path: name, Stat: tiers.Stat{Czxid: z, Mzxid: z}}}, op)
}

// set records a successful update from version to version+1.
func (c *Client) set(z, czxid tiers.Zxid, path, data string, version int32) {
	c.txn(0, z, nil, []tiers.Result{{Stat: tiers.Stat{Czxid: czxid, Mzxid: z, Version: version + 1}}},
		tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: version})
}

func (c *Client) remove(z tiers.Zxid, path string, version int32) {
	c.txn(0, z, nil, []tiers.Result{{}}, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: version})
}

// fails records an operation that fails with err.
func (c *Client) fails(z tiers.Zxid, kind tiers.OpKind, path, data string, version int32, err error) {
	c.txn(0, z, err, nil, tiers.Op{Kind: kind, Path: path, Data: []byte(data), Version: version})
}

func (c *Client) readsData(z tiers.Zxid, path, data string, stat tiers.Stat) {
	c.call(nil, &tiers.Query{Path: path, Want: tiers.WantData}, false).complete(z, nil,
		tiers.View{Data: []byte(data), Stat: stat}, nil)
}

func (c *Client) readsMissing(z tiers.Zxid, path string) {
	c.call(nil, &tiers.Query{Path: path, Want: tiers.WantData}, false).complete(z, nil,
		tiers.View{}, tiers.ErrNoNode)
}

func (c *Client) lists(z tiers.Zxid, path string, names ...string) {
	c.call(nil, &tiers.Query{Path: path, Want: tiers.WantChildren}, false).complete(z, nil,
		tiers.View{Children: names, Stat: tiers.Stat{}}, nil)
}

// syncs records a sync at zxid z.
func (c *Client) syncs(z tiers.Zxid) {
	c.call(nil, &tiers.Query{Path: "/", Want: tiers.WantNothing}, false).complete(z, nil,
		tiers.View{}, nil)
}

// watches records that client a sets a watch at zxid z.
func (t *builder) watches(scope tiers.Scope, z tiers.Zxid, path string, stat tiers.Stat) {
	q := &tiers.Query{Path: path, Want: tiers.WantStat,
		Watch: &tiers.WatchSpec{Watcher: t.watcher, Scope: scope}}
	if scope == tiers.ScopeChildren {
		q.Want = tiers.WantNothing // the scenarios do not check the list
	}
	o := t.a.call(nil, q, false)
	arm := t.a.arm(o, q)
	var err error
	if stat == (tiers.Stat{}) && scope == tiers.ScopeData {
		err = tiers.ErrNoNode
	}
	o.complete(z, nil, tiers.View{Stat: stat, Armed: true}, err)
	arm.armed(o)
}

func (t *builder) notify(eventType tiers.EventType, z tiers.Zxid, path string) {
	t.a.observer(t.watcher).Notify(tiers.Event{Type: eventType, Path: path, Zxid: z})
}

// scenario is a history and the name of the check that it violates, or "" if it is valid.
type scenario struct {
	build func(t *builder)
	want  string
}

// checkScenarios verifies that each scenario has exactly the expected outcome.
func checkScenarios(t *testing.T, options Options, scenarios map[string]scenario) {
	t.Helper()
	for name, s := range scenarios {
		b := newBuilder()
		s.build(b)
		var v *Violation
		switch err := b.rec.Check(options); {
		case s.want == "" && err != nil:
			t.Errorf("%s: Check() = %v, want nil", name, err)
		case s.want != "" && (!errors.As(err, &v) || v.Check != s.want):
			t.Errorf("%s: Check() = %v, want violation %q", name, err, s.want)
		}
	}
}
