package tiertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// env is the fixture of one conformance test: a new cluster and a base path to work under.
type env struct {
	*testing.T
	*Cluster
	h        Harness
	tier     tiers.Tier // the first member's tier
	base     string
	contract tiers.Contract
	ctx      context.Context
	last     uint32 // counter for generating session IDs
}

func newEnv(t *testing.T, h Harness, n int) *env {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), h.Timeout,
		errors.New("the conformance suite timed out"))
	t.Cleanup(cancel)
	e := &env{T: t, Cluster: h.New(t, n), h: h, ctx: ctx,
		base: strings.TrimSuffix(h.Base, "/") + "/conformance"}
	if len(e.Members) != n {
		t.Fatalf("the harness started %d members, want %d", len(e.Members), n)
	}
	e.tier = e.Members[0].Tier
	e.contract = e.tier.Contract(e.base)
	e.do(create(e.base, nil, tiers.Persistent))
	if n > 1 {
		for i := range e.Members {
			e.eventually(i, tiers.Query{Path: e.base}, func(_ tiers.View, err error) bool {
				return err == nil
			})
		}
	}
	return e
}

// path returns the path of name below the test's base path.
func (e *env) path(name string) string { return e.base + "/" + name }

func create(path string, data []byte, mode tiers.CreateMode) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: data, Mode: mode, ACL: tiers.OpenACL}
}

func set(path, data string, version int32) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: version}
}

func remove(path string, version int32) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: version}
}

func checkOp(path string, version int32) tiers.Op {
	return tiers.Op{Kind: tiers.OpCheck, Path: path, Version: version}
}

func setACL(path string, acl []tiers.ACL, version int32) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: acl, Version: version}
}

const anyVersion = tiers.AnyVersion

// try submits txn to the first member and waits for the result.
func (e *env) try(txn tiers.Txn) (tiers.Receipt, error) {
	e.Helper()
	return e.tryAt(0, txn)
}

func (e *env) tryAt(member int, txn tiers.Txn) (tiers.Receipt, error) {
	e.Helper()
	r, err := tiers.Do(e.ctx, e.Members[member].Tier, txn)
	if e.ctx.Err() != nil {
		e.Fatalf("timed out waiting for %s", txnString(&txn))
	}
	return r, err
}

// do submits ops to the first member and fails the test on error.
func (e *env) do(ops ...tiers.Op) tiers.Receipt {
	e.Helper()
	return e.doAt(0, 0, ops...)
}

func (e *env) doAt(member int, s tiers.SessionID, ops ...tiers.Op) tiers.Receipt {
	e.Helper()
	txn := tiers.Txn{Session: s, Ops: ops}
	r, err := e.tryAt(member, txn)
	if err != nil {
		e.Fatalf("%s at member %d: %v", txnString(&txn), member, err)
	}
	if len(r.Results) != len(ops) {
		e.Fatalf("%s returned %d results, want %d", txnString(&txn), len(r.Results), len(ops))
	}
	return r
}

// fails checks that a transaction of ops fails with one of the wanted errors.
func (e *env) fails(ops []tiers.Op, want ...error) {
	e.Helper()
	e.failsFor(tiers.Txn{Ops: ops}, want...)
}

func (e *env) failsFor(txn tiers.Txn, want ...error) {
	e.Helper()
	_, err := e.try(txn)
	e.wantError(txnString(&txn), err, want...)
}

// wantError checks that err matches one of the wanted errors and has the error type that package
// tiers documents.
func (e *env) wantError(operation string, err error, want ...error) {
	e.Helper()
	if !slices.ContainsFunc(want, func(w error) bool { return errors.Is(err, w) }) {
		e.Errorf("%s: %v, want %v", operation, err, want)
		return
	}
	var (
		op       *tiers.OpError
		contract *tiers.ContractError
		stale    *tiers.StaleError
	)
	if !errors.As(err, &op) && !errors.As(err, &contract) && !errors.As(err, &stale) &&
		!errors.Is(err, tiers.ErrUnknownOutcome) {
		e.Errorf("%s: error %v does not identify the operation and path", operation, err)
	}
	if errors.As(err, &contract) &&
		(contract.Tier == "" || contract.What == "" || contract.Hint == "") {
		e.Errorf("%s: the ContractError lacks a tier, an operation or a hint: %+v", operation, contract)
	}
}

// offered returns feature, which reports whether the tier's contract supports a feature. If it does
// not, offered first checks that txn, which uses the feature, is rejected with a ContractError.
func (e *env) offered(feature bool, txn tiers.Txn) bool {
	e.Helper()
	if !feature {
		e.failsFor(txn, tiers.ErrContract)
	}
	return feature
}

func txnString(txn *tiers.Txn) string {
	var s []string
	for i := range txn.Ops {
		s = append(s, fmt.Sprintf("%v %q", txn.Ops[i].Kind, txn.Ops[i].Path))
	}
	return strings.Join(s, ", ")
}

func (e *env) read(q tiers.Query) (tiers.View, error) { return e.readAt(0, q) }

func (e *env) readAt(member int, q tiers.Query) (tiers.View, error) {
	e.Helper()
	v, err := e.Members[member].Tier.Read(e.ctx, q)
	if e.ctx.Err() != nil {
		e.Fatalf("timed out waiting for a read of %s: %v", q.Path, err)
	}
	return v, err
}

// mustRead executes q and fails the test on error.
func (e *env) mustRead(q tiers.Query) tiers.View {
	e.Helper()
	v, err := e.read(q)
	if err != nil {
		e.Fatalf("read %s: %v", q.Path, err)
	}
	return v
}

func (e *env) data(path string) string {
	e.Helper()
	return string(e.mustRead(tiers.Query{Path: path, Want: tiers.WantData}).Data)
}

func (e *env) stat(path string) tiers.Stat {
	e.Helper()
	return e.mustRead(tiers.Query{Path: path, Want: tiers.WantStat}).Stat
}

func (e *env) exists(path string) bool {
	e.Helper()
	_, err := e.read(tiers.Query{Path: path})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		e.Fatalf("read %s: %v", path, err)
	}
	return err == nil
}

func (e *env) children(path string, want ...string) {
	e.Helper()
	v := e.mustRead(tiers.Query{Path: path, Want: tiers.WantChildren})
	if !slices.Equal(v.Children, want) || int(v.Stat.NumChildren) != len(want) {
		e.Errorf("children of %s = %v with NumChildren %d, want %v",
			path, v.Children, v.Stat.NumChildren, want)
	}
}

// eventually repeats a read on a member after every change, until ok returns true.
func (e *env) eventually(member int, q tiers.Query, ok func(tiers.View, error) bool) {
	e.Helper()
	tier := e.Members[member].Tier
	w := newRecorder()
	// Watch the parent too, so that the creation and deletion of q.Path are always noticed.
	parent := q.Path[:max(strings.LastIndexByte(q.Path, '/'), 1)]
	for _, p := range []string{parent, q.Path} {
		if err := tier.AddWatch(p, tiers.ScopePersistent, w); err != nil {
			e.Fatal(err)
		}
	}
	defer tier.Unwatch(w, "", tiers.ScopeAny)
	for {
		v, err := tier.Read(e.ctx, q)
		if e.ctx.Err() == nil && ok(v, err) {
			return
		}
		if isAnyOf(err, tiers.ErrUnavailable, tiers.ErrStale, tiers.ErrNoHistory) {
			// No event signals that a member has become available, so poll.
			select {
			case <-time.After(10 * time.Millisecond):
				continue
			case <-e.ctx.Done():
			}
		}
		select {
		case <-w.more:
		case <-e.ctx.Done():
			e.Fatalf("member %d has not converged on %s: data %q, children %v, error %v",
				member, q.Path, v.Data, v.Children, err)
		}
	}
}

// recorder is a Watcher that stores the events it receives.
type recorder struct {
	mu     sync.Mutex
	events []tiers.Event // guarded by mu
	more   notify.Signal // signals new events; capacity 1
}

func newRecorder() *recorder { return &recorder{more: notify.NewSignal()} }

func (r *recorder) Notify(ev tiers.Event) {
	r.mu.Lock()
	r.events = append(r.events, ev)
	r.mu.Unlock()
	r.more.Set()
}

func (r *recorder) take() []tiers.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	evs := r.events
	r.events = nil
	return evs
}

// expectEvents checks that the recorded events match want, each written like "NodeCreated name".
func (e *env) expectEvents(r *recorder, after string, want ...string) []tiers.Event {
	e.Helper()
	evs := r.take()
	if got := e.names(evs); !slices.Equal(got, want) {
		e.Errorf("after %s: events %q, want %q", after, got, want)
	}
	return evs
}

func (e *env) names(evs []tiers.Event) (names []string) {
	for _, ev := range evs {
		names = append(names,
			ev.Type.String()+" "+strings.TrimPrefix(strings.TrimPrefix(ev.Path, e.base), "/"))
	}
	return names
}
