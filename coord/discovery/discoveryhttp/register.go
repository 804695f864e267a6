package discoveryhttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/httpjson"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxHeld is how many instances are kept registered at a time.
	maxHeld = 10_000
	// sessionTimeout is how long they stay when this process is gone.
	sessionTimeout = 30 * time.Second
)

// registrar keeps instances registered for programs that renew them. All belong to one session.
type registrar struct {
	Node

	dir     string
	store   *store // nil if registrations are kept only in memory
	running context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup // of what begin has let begin

	opening sync.Mutex
	session *session.Session // guarded by opening

	mu   sync.Mutex
	all  map[place]*held // guarded by mu
	over bool            // guarded by mu
}

// held is an instance that is kept registered. All fields but turn belong to who has taken it.
type held struct {
	turn chan struct{} // capacity 1: full while somebody has it
	gone bool          // it is not in registrar.all any more
	// reg is nil while a stored instance waits to be restored.
	reg   *discovery.Registration
	said  *request // the latest request; nil if the instance is not held
	saved *request // the request in the store; nil if there is none
	until time.Time
	timer *time.Timer // calls lapse at until
}

func newRegistrar(node Node, dir string, storage Storage) *registrar {
	g := &registrar{Node: node, dir: dir, store: newStore(storage), all: make(map[place]*held)}
	g.running, g.stop = context.WithCancel(context.Background())
	if g.store != nil {
		g.startStore()
	}
	return g
}

// Tier implements discovery.Node. It bypasses an agent's cache, which may show a previous owner of
// an instance.
func (g *registrar) Tier() tiers.Tier { return tiers.Uncopied(g.Node.Tier()) }

func (g *registrar) pathOf(at place) string { return g.dir + "/" + at.service + "/" + at.id }

// Session implements discovery.Node. It is a session of its own: it stays when the node closes.
func (g *registrar) Session(ctx context.Context) (*session.Session, error) {
	g.opening.Lock()
	defer g.opening.Unlock()
	if g.session != nil && g.session.Context().Err() == nil {
		return g.session, nil
	}
	// Instances never wait for limits: healthy ones would be missing.
	s, err := g.NewSession(tiers.ForClient(ctx), sessionTimeout)
	if err != nil {
		return nil, err
	}
	if g.session = s; g.store != nil {
		g.store.addSession(s.ID())
	}
	return s, nil
}

// begin notes something that close waits for. It is false after close.
func (g *registrar) begin() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.over {
		g.work.Add(1)
	}
	return !g.over
}

// take returns an instance for the caller alone, until it calls give.
func (g *registrar) take(ctx context.Context, at place) (*held, error) {
	for {
		g.mu.Lock()
		x := g.all[at]
		if x == nil && len(g.all) >= maxHeld {
			g.mu.Unlock()
			return nil, refuse(http.StatusServiceUnavailable,
				fmt.Sprintf("this server has reached its limit of %d HTTP registrations: use "+
					"another member, or run an agent on each host", maxHeld))
		}
		if x == nil {
			x = &held{turn: make(chan struct{}, 1)}
			g.all[at] = x
		}
		g.mu.Unlock()
		select {
		case x.turn <- struct{}{}:
		case <-ctx.Done():
			return nil, fmt.Errorf(
				"an earlier request for instance %s is still in progress: %w: %w", at.id,
				tiers.ErrUnavailable, context.Cause(ctx))
		}
		if !x.gone {
			return x, nil
		}
		<-x.turn
	}
}

func (g *registrar) give(at place, x *held) {
	if x.said == nil && !x.gone {
		if x.saved != nil {
			g.forget(at, x)
		}
		x.gone = true
		g.mu.Lock()
		delete(g.all, at)
		g.mu.Unlock()
	}
	<-x.turn
}

// put answers PUT: it registers an instance, changes or renews it.
func (h *Handler) put(w http.ResponseWriter, r *http.Request) {
	q, err := readRequest(w, r)
	if err != nil {
		fail(w, err)
		return
	}
	at, ok := placeOf(w, r)
	if !ok {
		return
	}
	if err := q.complete(at.id); err != nil {
		fail(w, err)
		return
	}
	code, err := h.registrar.put(r.Context(), at, q)
	if err == nil && code != http.StatusNoContent {
		h.shown(r.Context(), at, q.isTold)
	}
	switch {
	case err != nil:
		fail(w, err)
	case code == http.StatusNoContent:
		w.WriteHeader(code)
	default:
		httpjson.Text(w, code,
			fmt.Sprintf(
				"%s is registered for %v: repeat the PUT request to renew it before it expires",
				at.id,
				q.ttl))
	}
}

func (g *registrar) put(ctx context.Context, at place, q *request) (code int, err error) {
	if !g.begin() {
		return 0, errStopping
	}
	defer g.work.Done()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	defer context.AfterFunc(g.running, cancel)()
	x, err := g.take(ctx, at)
	if err != nil {
		return 0, err
	}
	defer g.give(at, x)
	if x.replaced() {
		x.end() // its program has gone to another process, and come back
	}
	if x.said != nil && x.said.Address != q.Address {
		return 0, taken(at, x.said.Address, x.said.ttl)
	}
	defer g.persist(at, x)
	if x.said == nil {
		if err := g.register(ctx, at, x, q); err != nil {
			return 0, err
		}
		x.said = q
		g.extend(at, x, q.ttl)
		return http.StatusCreated, nil
	}
	g.extend(at, x, q.ttl)
	if x.reg == nil { // not restored yet; the renewal counts even if the cluster is unreachable
		x.said = q
		return http.StatusCreated, g.register(ctx, at, x, q)
	}
	code = http.StatusNoContent
	if !q.same(x.said) {
		code = http.StatusOK
		if err := x.reg.Update(ctx, func(i *discovery.Instance) {
			q.tell(i)
			if q.State != x.said.State || q.Why != x.said.Why {
				q.tellState(i)
			}
		}); err != nil {
			return 0, err
		}
		x.said = q
	}
	if err := x.reg.Err(); err != nil {
		return 0, fmt.Errorf("the TTL of %s was renewed, but the instance is currently not "+
			"registered in the cluster: %w", at.id, err)
	}
	return code, nil
}

// taken refuses an instance that somebody else has.
func taken(at place, address string, ttl time.Duration) error {
	text := fmt.Sprintf("service %s already has an instance %s at %s", at.service, at.id, address)
	if ttl > 0 {
		text += fmt.Sprintf(
			", registered with a TTL of %v: choose another ID, or DELETE that instance first", ttl)
	} else {
		text += ", owned by a client session: choose another ID, or stop that client"
	}
	return refuse(http.StatusConflict, text)
}

// register registers an instance that is not known here. One that another process holds for the
// same program is taken over.
func (g *registrar) register(ctx context.Context, at place, x *held, q *request) error {
	dir := g.dir + "/" + at.service
	other, err := discovery.Get(ctx, g, dir, at.id)
	switch {
	case err == nil && (other.TTL == 0 || other.Addr != q.Address):
		return taken(at, other.Addr, other.TTL)
	case err != nil && !errors.Is(err, tiers.ErrNoNode):
		return err
	}
	i := discovery.Instance{ID: at.id, Addr: q.Address}
	q.tell(&i)
	switch {
	case err == nil && other.By != "" && !other.State.TakesCalls() && q.state == discovery.Passing:
		// An operator's word holds wherever the program renews its instance.
		i.State, i.Since, i.By, i.Why = other.State, other.Since, other.By, other.Why
	case q.State != "" || q.Why != "":
		q.tellState(&i)
	}
	x.reg, err = discovery.Register(ctx, g, dir, i)
	return err
}

// extend makes an instance expire after ttl.
func (g *registrar) extend(at place, x *held, ttl time.Duration) {
	x.until = time.Now().Add(ttl)
	if x.timer == nil {
		x.timer = time.AfterFunc(ttl, func() { g.lapse(at, x) })
	} else {
		x.timer.Reset(ttl)
	}
}

// end stops holding the instance and leaves its znode as it is.
func (x *held) end() {
	x.timer.Stop()
	if x.reg != nil {
		x.reg.Abandon()
	}
	x.reg, x.said = nil, nil
}

// lapse removes an instance that was not renewed in time. To its callers it has vanished without a
// word.
func (g *registrar) lapse(at place, x *held) {
	if !g.begin() {
		return
	}
	defer g.work.Done()
	select {
	case x.turn <- struct{}{}:
	case <-g.running.Done():
		return
	}
	if x.said != nil && !time.Now().Before(x.until) {
		x.end()
		g.remove(at)
	}
	g.give(at, x)
}

// remove deletes the znode of an instance that nobody keeps registered, as soon as the cluster can
// be reached.
func (g *registrar) remove(at place) {
	path := g.pathOf(at)
	// An error means that the process is stopping, or that a retry cannot help.
	_ = retry.Do(g.running, steps.Retryable, func() error { return g.removeOnce(path) })
}

func (g *registrar) removeOnce(path string) error {
	ctx, cancel := context.WithTimeout(g.running, patience)
	defer cancel()
	v, err := g.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat})
	if err != nil {
		return err
	}
	if !g.ownsSession(v.Stat.EphemeralOwner) {
		return nil // it ends with its session, or is somebody else's
	}
	s, err := g.Session(ctx)
	if err != nil {
		return err
	}
	_, err = tiers.Do(ctx, g.Tier(), tiers.Txn{Session: s.ID(), Ops: []tiers.Op{
		{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}}})
	return err
}

// ownsSession reports whether id is the current session or, with a store, a previous one.
func (g *registrar) ownsSession(id tiers.SessionID) bool {
	if g.store != nil {
		return g.store.hasSession(id)
	}
	g.opening.Lock()
	defer g.opening.Unlock()
	return g.session != nil && g.session.ID() == id
}

// delete answers DELETE: it takes an instance out of its service.
func (h *Handler) delete(w http.ResponseWriter, r *http.Request) {
	at, ok := placeOf(w, r)
	if !ok {
		return
	}
	if err := h.removeInstance(r.Context(), at); err != nil {
		fail(w, err)
		return
	}
	h.shown(r.Context(), at, func(i *discovery.Instance) bool { return i == nil })
	w.WriteHeader(http.StatusNoContent)
}

// showTime is how long an answer waits for being true here, too.
const showTime = time.Second

// shown returns when those who ask here next see an instance as it is to be.
func (h *Handler) shown(ctx context.Context, at place, right func(*discovery.Instance) bool) {
	ctx, cancel := context.WithTimeout(ctx, showTime)
	defer cancel()
	watcher, release, err := h.directory.Use(ctx, at.service)
	if err != nil {
		return // the next one is told why
	}
	defer release()
	for change := range watcher.Changes(ctx) {
		if right(change.Set.Get(at.id)) {
			return
		}
	}
}

func (g *registrar) delete(ctx context.Context, at place) error {
	if !g.begin() {
		return errStopping
	}
	defer g.work.Done()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	defer context.AfterFunc(g.running, cancel)()
	x, err := g.take(ctx, at)
	if err != nil {
		return err
	}
	held := x.said != nil
	if g.store != nil { // first, so that a crash cannot resurrect the instance
		g.forget(at, x)
		g.store.sync()
	}
	if x.reg != nil {
		err = x.reg.Close()
	}
	if held {
		x.end()
	}
	if err == nil {
		err = g.deleteElsewhere(ctx, at, held)
	}
	if !steps.Retryable(err) || !g.begin() {
		g.give(at, x)
		return err
	}
	go func() { // the next request for it waits for this
		defer g.work.Done()
		defer g.give(at, x)
		g.remove(at)
	}()
	return fmt.Errorf("instance %s will be removed as soon as the cluster is reachable: %w",
		at.id, err)
}

// deleteElsewhere removes an instance that another process holds for its program. held is whether
// it was held here until now: then it is no mistake if there is none.
func (g *registrar) deleteElsewhere(ctx context.Context, at place, held bool) error {
	dir := g.dir + "/" + at.service
	other, err := discovery.Get(ctx, g, dir, at.id)
	switch {
	case errors.Is(err, tiers.ErrNoNode) && held:
		return nil
	case errors.Is(err, tiers.ErrNoNode):
		return refuse(http.StatusNotFound, fmt.Sprintf("%s has no instance %s", at.service,
			at.id))
	case err != nil:
		return err
	case other.TTL == 0:
		return refuse(http.StatusConflict, fmt.Sprintf("instance %s is owned by a client "+
			"session: stop that client, or drain the instance with \"strata services drain "+
			"%s %s\"",
			at.id, at.service, at.id))
	}
	other.Data = nil
	if discovery.CheckAddr(other.Addr) != nil {
		other.Addr = "" // accepted by an earlier release; Register would reject it
	}
	r, err := discovery.Register(ctx, g, dir, *other)
	if err != nil {
		return err
	}
	// The other process has to see that it is somebody else's before it is gone: else it would
	// register it again.
	return r.Drain(ctx, nil)
}

// finish refuses what is asked from now on, and waits for what is under way.
func (g *registrar) finish() {
	g.mu.Lock()
	g.over = true
	g.mu.Unlock()
	g.stop()
	g.work.Wait()
}

// close leaves all instances as they are, for as long as their session lives without this process.
func (g *registrar) close() {
	g.finish()
	if g.store != nil {
		g.reconcile()
		g.store.close()
	}
	for _, x := range g.all { // nobody changes it any more
		if x.said != nil {
			x.end()
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if g.session != nil {
		_ = g.session.Abandon(ctx, tiers.ErrClosed) // it ends by its timeout in any case
	}
}
