package discoveryhttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

const (
	// maxRegistrations limits the number of instances that one Handler keeps registered.
	maxRegistrations = 10_000
	// sessionTimeout is how long registrations outlive this process.
	sessionTimeout = 30 * time.Second
)

// registrar keeps instances registered on behalf of HTTP clients for as long as they renew them. A
// single session owns all their znodes.
type registrar struct {
	Node

	dir     string
	store   *store // nil if registrations are kept only in memory
	running context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup // counts the operations admitted by begin

	opening chan struct{}                   // semaphore that is held while a session is opened
	session atomic.Pointer[session.Session] // stored with opening held

	mu   sync.Mutex
	all  map[instanceKey]*registration // guarded by mu
	over bool                          // guarded by mu
}

// registration is an instance that this process keeps registered for an HTTP client. The channel
// named turn is a lock that guards all other fields.
type registration struct {
	turn chan struct{} // has capacity 1, and is full while the registration is locked
	gone bool          // the registration was removed from registrar.all
	// reg keeps the instance's znode registered. It is nil while an instance that was loaded from
	// disk waits to be registered again.
	reg    *discovery.Registration
	latest *request // the latest request; nil if the instance is not registered
	saved  bool     // the store has the registration, or has queued it
	until  time.Time
	timer  *time.Timer // calls expire at until

	unconfirmed bool // reg has accepted latest, but may not have written it yet
}

func newRegistrar(node Node, dir string, storage Storage) *registrar {
	g := &registrar{Node: node, dir: dir, store: newStore(storage),
		opening: make(chan struct{}, 1), all: make(map[instanceKey]*registration)}
	g.running, g.stop = context.WithCancel(context.Background())
	if g.store != nil {
		g.startStore()
	}
	return g
}

// Tier implements discovery.Node. It bypasses an agent's cache, which may show a previous owner of
// an instance.
func (g *registrar) Tier() tiers.Tier { return tiers.Uncached(g.Node.Tier()) }

func (g *registrar) pathOf(at instanceKey) string { return g.dir + "/" + at.service + "/" + at.id }

// Session implements discovery.Node. The registrar uses a dedicated session, so that registrations
// survive when the node closes.
func (g *registrar) Session(ctx context.Context) (*session.Session, error) {
	select {
	case g.opening <- struct{}{}:
		defer func() { <-g.opening }()
	case <-ctx.Done():
		return nil, &tiers.OpError{Op: "open a session", Err: ctxerr.Of(ctx)}
	}
	if s := g.session.Load(); s != nil && s.Context().Err() == nil {
		return s, nil
	}
	// Bypass rate limits, because throttling would make healthy instances disappear.
	s, err := g.NewSession(traffic.WithTag(sideband.ForClient(ctx), "HTTP registrations"), sessionTimeout)
	if err != nil {
		return nil, err
	}
	g.session.Store(s)
	if g.store != nil {
		g.store.addSession(s.ID())
	}
	return s, nil
}

// begin admits an operation that must finish before the registrar closes. It returns false if the
// registrar is already closing.
func (g *registrar) begin() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.over {
		g.work.Add(1)
	}
	return !g.over
}

// acquire locks and returns the registration for an instance, creating it if necessary. The caller
// must call release.
func (g *registrar) acquire(ctx context.Context, at instanceKey) (*registration, error) {
	for {
		g.mu.Lock()
		x := g.all[at]
		if x == nil && len(g.all) >= maxRegistrations {
			g.mu.Unlock()
			return nil, httpjson.Errorf(http.StatusServiceUnavailable,
				"this server has reached its limit of %d HTTP registrations: use another member, or run an agent on each host", maxRegistrations)
		}
		if x == nil { // lock it even if ctx is done, because only release removes it again
			x = &registration{turn: make(chan struct{}, 1)}
			x.turn <- struct{}{}
			g.all[at] = x
			g.mu.Unlock()
			return x, nil
		}
		g.mu.Unlock()
		select {
		case x.turn <- struct{}{}:
		case <-ctx.Done():
			return nil, fmt.Errorf(
				"an earlier request for instance %s is still in progress: %w: %w", at.id,
				tiers.ErrUnavailable, ctxerr.Of(ctx))
		}
		if !x.gone {
			return x, nil
		}
		<-x.turn
	}
}

func (g *registrar) release(at instanceKey, x *registration) {
	if x.latest == nil && !x.gone {
		if x.saved {
			g.forget(at, x)
		}
		x.gone = true
		g.mu.Lock()
		delete(g.all, at)
		g.mu.Unlock()
	}
	<-x.turn
}

// put serves PUT /v1/services/{service}/{id}, which registers, updates or renews an instance.
func (h *Handler) put(w http.ResponseWriter, r *http.Request) error {
	q, err := readRequest(w, r)
	if err != nil {
		return err
	}
	at, err := parseKey(r)
	if err != nil {
		return err
	}
	if err := q.complete(at.id); err != nil {
		return err
	}
	code, err := h.registrar.put(r.Context(), at, q)
	switch {
	case err != nil:
		return err
	case code == http.StatusNoContent:
		w.WriteHeader(code)
	default:
		h.awaitVisible(r.Context(), at, q.isReflectedIn)
		httpjson.Text(w, code, fmt.Sprintf(
			"%s is registered for %v: repeat the PUT request to renew it before it expires", at.id, q.ttl))
	}
	return nil
}

func (g *registrar) put(ctx context.Context, at instanceKey, q *request) (code int, err error) {
	if !g.begin() {
		return 0, longpoll.ErrStopping
	}
	defer g.work.Done()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer context.AfterFunc(g.running, cancel)()

	x, err := g.acquire(ctx, at)
	if err != nil {
		return 0, err
	}
	defer g.release(at, x)
	if x.replaced() {
		x.end() // the client moved to another server and has now returned
	}
	if x.latest != nil && x.latest.Address != q.Address {
		return 0, conflictError(at, x.latest.Address, x.latest.ttl)
	}

	// This runs before release, and also after an error, because the TTL may have been extended.
	defer g.persist(at, x)
	if x.latest == nil {
		if err := g.register(ctx, at, x, q); err != nil {
			return 0, err
		}
		x.latest = q
		g.extend(at, x, q.ttl)
		return http.StatusCreated, nil
	}
	g.extend(at, x, q.ttl)
	if x.reg == nil { // not restored yet; the renewal counts even if the cluster is unreachable
		x.latest = q
		return http.StatusCreated, g.register(ctx, at, x, q)
	}

	code = http.StatusNoContent
	if x.unconfirmed || !q.same(x.latest) {
		code = http.StatusOK
		err := x.reg.Update(ctx, func(i *discovery.Instance) {
			q.applyTo(i)
			if q.State != x.latest.State || q.Why != x.latest.Why {
				q.applyStateTo(i)
			}
			// From here on, the update is written even after a timeout, so the next request is
			// compared with it. Update does not call this function if ctx is already done.
			x.latest = q
		})
		x.unconfirmed = err != nil
		if err != nil {
			return 0, err
		}
	}

	if err := x.reg.Err(); err != nil {
		return 0, fmt.Errorf("the TTL of %s was renewed, but the instance is currently not registered in the cluster: %w", at.id, err)
	}
	return code, nil
}

// conflictError returns the 409 error for an instance ID that another client has registered.
func conflictError(at instanceKey, address string, ttl time.Duration) error {
	text := fmt.Sprintf("service %s already has an instance %s at %s", at.service, at.id, address)
	if ttl > 0 {
		text += fmt.Sprintf(
			", registered with a TTL of %v: choose another ID, or DELETE that instance first", ttl)
	} else {
		text += ", owned by a client session: choose another ID, or stop that client"
	}
	return httpjson.Errorf(http.StatusConflict, "%s", text)
}

// register creates the znode of an instance that this process does not hold yet. It takes over an
// HTTP registration with the same address from another process.
func (g *registrar) register(
	ctx context.Context, at instanceKey, x *registration, q *request,
) error {
	dir := g.dir + "/" + at.service
	other, err := discovery.Get(ctx, g, dir, at.id)
	switch {
	case err == nil && (other.TTL == 0 || other.Addr != q.Address):
		return conflictError(at, other.Addr, other.TTL)
	case err != nil && !errors.Is(err, tiers.ErrNoNode):
		return err
	}
	i := discovery.Instance{ID: at.id, Addr: q.Address}
	q.applyTo(&i)
	switch {
	case err == nil && other.By != "" && !other.State.TakesCalls() && q.state == discovery.Passing:
		// Preserve a state that an operator set, even if the client renews at another server.
		i.State, i.Since, i.By, i.Why = other.State, other.Since, other.By, other.Why
	case q.State != "" || q.Why != "":
		q.applyStateTo(&i)
	}
	x.reg, err = discovery.Register(ctx, g, dir, i)
	return err
}

// extend makes an instance expire after ttl.
func (g *registrar) extend(at instanceKey, x *registration, ttl time.Duration) {
	x.until = time.Now().Add(ttl)
	if x.timer == nil {
		x.timer = time.AfterFunc(ttl, func() { g.expire(at, x) })
	} else {
		x.timer.Reset(ttl)
	}
}

// end stops renewing and expiring the instance in this process, without deleting its znode.
func (x *registration) end() {
	x.timer.Stop()
	if x.reg != nil {
		x.reg.Abandon()
	}
	x.reg, x.latest, x.unconfirmed = nil, nil, false
}

// expire removes an instance whose TTL has passed. The instance disappears without being drained
// first.
func (g *registrar) expire(at instanceKey, x *registration) {
	if !g.begin() {
		return
	}
	defer g.work.Done()
	select {
	case x.turn <- struct{}{}:
	case <-g.running.Done():
		return
	}
	if x.latest != nil && !time.Now().Before(x.until) {
		x.end()
		g.remove(at)
	}
	g.release(at, x)
}

// remove deletes the znode of an abandoned registration, retrying until the cluster is reachable.
func (g *registrar) remove(at instanceKey) {
	path := g.pathOf(at)
	retryable := func(err error) bool { // each attempt has its own deadline
		return retry.Transient(err) || errors.Is(err, context.DeadlineExceeded)
	}
	// Ignore the error: the deletion fails only if the process is stopping or a retry cannot help.
	_ = retry.Do(g.running, retryable, func() error { return g.removeOnce(path) })
}

func (g *registrar) removeOnce(path string) error {
	ctx, cancel := context.WithTimeout(g.running, requestTimeout)
	defer cancel()
	v, err := g.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat})
	if err != nil {
		return err
	}
	if !g.ownsSession(v.Stat.EphemeralOwner) {
		return nil // the znode belongs to another client, or will expire with its session
	}
	s, err := g.Session(ctx)
	if err != nil {
		return err
	}
	_, err = tiers.Do(ctx, g.Tier(), tiers.Txn{Session: s.ID(), Ops: []tiers.Op{
		{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}}})
	return err
}

// ownsSession reports whether the session is this process's own, or belonged to an earlier process
// with the same storage directory.
func (g *registrar) ownsSession(id tiers.SessionID) bool {
	if g.store != nil {
		return g.store.hasSession(id)
	}
	s := g.session.Load()
	return s != nil && s.ID() == id
}

// delete serves DELETE /v1/services/{service}/{id}, which deregisters an instance.
func (h *Handler) delete(w http.ResponseWriter, r *http.Request, at instanceKey) error {
	if err := h.removeInstance(r.Context(), at); err != nil {
		return err
	}
	h.awaitVisible(r.Context(), at, func(i *discovery.Instance) bool { return i == nil })
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// visibilityTimeout is how long a write waits for its result to become visible to local reads.
const visibilityTimeout = time.Second

// awaitVisible waits until this process's view of an instance satisfies the given condition, so
// that clients can read their own writes.
func (h *Handler) awaitVisible(
	ctx context.Context, at instanceKey, right func(*discovery.Instance) bool,
) {
	ctx, cancel := context.WithTimeout(ctx, visibilityTimeout)
	defer cancel()
	watcher, release, err := h.directory.Use(ctx, at.service)
	if err != nil {
		return // the write succeeded, and the next read will report this error
	}
	defer release()
	for change := range watcher.Changes(ctx) {
		if right(change.Set.Get(at.id)) {
			return
		}
	}
}

func (g *registrar) delete(ctx context.Context, at instanceKey) error {
	if !g.begin() {
		return longpoll.ErrStopping
	}
	defer g.work.Done()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer context.AfterFunc(g.running, cancel)()
	x, err := g.acquire(ctx, at)
	if err != nil {
		return err
	}
	held := x.latest != nil
	if g.store != nil { // first, so that a crash cannot resurrect the instance
		g.forget(at, x)
		g.store.flush()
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
	if !retry.Transient(err) || !g.begin() {
		g.release(at, x)
		return undecided(err)
	}
	go func() { // keeps the lock, so later requests for this instance wait for the removal
		defer g.work.Done()
		defer g.release(at, x)
		g.remove(at)
	}()
	return fmt.Errorf("instance %s will be removed as soon as the cluster is reachable: %w",
		at.id, undecided(err))
}

// undecided reports a temporary failure of a deletion as an unknown outcome. This process has
// already dropped the registration, so a repetition can find that the instance is missing.
func undecided(err error) error {
	if err == nil || statusOf(err) != http.StatusServiceUnavailable || errors.Is(err, tiers.ErrUnknownOutcome) {
		return err
	}
	return &tiers.UnknownOutcomeError{Cause: err}
}

// deleteElsewhere removes an instance that was registered through another process. The held
// argument is true if this process had the registration until now; a missing instance is then not
// an error.
func (g *registrar) deleteElsewhere(ctx context.Context, at instanceKey, held bool) error {
	dir := g.dir + "/" + at.service
	other, err := discovery.Get(ctx, g, dir, at.id)
	switch {
	case errors.Is(err, tiers.ErrNoNode) && held:
		return nil
	case errors.Is(err, tiers.ErrNoNode):
		return httpjson.Errorf(http.StatusNotFound,
			"%s has no instance %s", at.service,
			at.id)
	case err != nil:
		return err
	case other.TTL == 0:
		return httpjson.Errorf(http.StatusConflict,
			"instance %s is owned by a client session: stop that client, or drain the instance with \"strata services drain %s %s\"",
			at.id, at.service, at.id)
	}
	other.Data = nil
	if discovery.CheckAddr(other.Addr) != nil {
		other.Addr = "" // another client stored it, and Register would reject it
	}
	r, err := discovery.Register(ctx, g, dir, *other)
	if err != nil {
		return err
	}
	// Mark the instance as draining before deleting it, so that the process that registered it
	// notices the takeover. Otherwise it would register the instance again.
	return r.Drain(ctx, nil)
}

// finish rejects new operations and waits for those in flight.
func (g *registrar) finish() {
	g.mu.Lock()
	g.over = true
	g.mu.Unlock()
	g.stop()
	g.work.Wait()
}

// close stops the registrar. Its instances remain registered until their session times out.
func (g *registrar) close() {
	g.finish()
	if g.store != nil {
		g.reconcile()
		g.store.close()
	}
	for _, x := range g.all { // constant after finish
		if x.latest != nil {
			x.end()
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if s := g.session.Load(); s != nil {
		_ = s.Abandon(ctx, tiers.ErrClosed) // on failure, the session still times out
	}
}
