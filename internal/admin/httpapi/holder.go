package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

const (
	maxLockValue = 4 << 10
	// holderTimeout is how long a GET, or a single attempt to acquire, waits for the cluster.
	holderTimeout = 5 * time.Second
)

// Holder serves /v1/locks/holder, the locks of clients that have only HTTP. The zero value is ready
// to use.
//
// Each grant is an ordinary session whose only znode is a contender of package lock. The client
// carries the session's credentials in a [lockHandle]. Servers therefore store nothing, and any of
// them renews or releases a lock. The session is attached to a server only during a request, and
// most renewals do not attach it at all; see httpLock.renew.
//
// Two rules give the client the guarantees of a Go lock:
//
//   - A 200 means that the session's lease lasts for a TTL from the request's arrival, and thus
//     from when the client sent it. For a POST, that follows from the session's registration. A PUT
//     waits until a quorum has confirmed it.
//   - A lock counts as lost or released only if a linearizable read shows that its znode is
//     deleted, or if an administrator has ended its session. Any other error of the session table
//     may only mean that another request has attached the session.
type Holder struct {
	mu       sync.Mutex // guards backend and stopped
	backend  *holderBackend
	stopped  bool
	requests sync.WaitGroup
}

type holderBackend struct {
	node     tiers.Provider
	sessions tiers.SafeSessions
	renewer  sideband.LeaseRenewer
	running  context.Context
}

// Start begins to serve the locks of node. Requests fail once running is done.
func (h *Holder) Start(
	running context.Context, node tiers.Provider,
	sessions tiers.SafeSessions, renewer sideband.LeaseRenewer,
) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.backend = &holderBackend{node, sessions, renewer, running}
}

// Stop waits until the waiting requests have left their queues, where they would otherwise block
// other contenders for a TTL. The context of Start must be done, and its node must still be open.
func (h *Holder) Stop() {
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()
	h.requests.Wait()
}

// enter admits a request, which must then call h.requests.Done.
func (h *Holder) enter() (*holderBackend, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.backend == nil:
		return nil, errNoCluster
	case h.stopped:
		return nil, longpoll.ErrStopping
	}
	h.requests.Add(1)
	return h.backend, nil
}

// ServeHolder serves GET /v1/locks/holder.
func (h *Holder) ServeHolder(w http.ResponseWriter, r *http.Request) {
	h.serve(w, r, (*httpLock).serveHolder)
}

// ServeAcquire serves POST /v1/locks/holder.
func (h *Holder) ServeAcquire(w http.ResponseWriter, r *http.Request) {
	h.serve(w, r, (*httpLock).serveAcquire)
}

// ServeRenew serves PUT /v1/locks/holder.
func (h *Holder) ServeRenew(w http.ResponseWriter, r *http.Request) {
	h.serve(w, r, (*httpLock).serveRenew)
}

// ServeRelease serves DELETE /v1/locks/holder.
func (h *Holder) ServeRelease(w http.ResponseWriter, r *http.Request) {
	h.serve(w, r, (*httpLock).serveRelease)
}

// lockHandler serves a request for a lock. If it returns an error, it has sent nothing.
type lockHandler func(*httpLock, context.Context, http.ResponseWriter, *http.Request) error

func (h *Holder) serve(w http.ResponseWriter, r *http.Request, handle lockHandler) {
	if err := h.withLock(w, r, handle); err != nil {
		// Clients retry after 409, so only a lock that is held gets that status.
		httpjson.Error(w, err, httpjson.Mapping{Err: lock.ErrHeld, Status: http.StatusConflict},
			httpjson.Mapping{Err: tiers.ErrContract, Status: http.StatusBadRequest},
			httpjson.Mapping{Err: tiers.ErrEphemeral, Status: http.StatusBadRequest})
	}
}

// withLock calls handle for the lock that r names, with the caller's ACL identities.
func (h *Holder) withLock(w http.ResponseWriter, r *http.Request, handle lockHandler) error {
	path := r.URL.Query().Get("path")
	if !tiers.ValidPath(path) || path == "/" {
		return httpjson.BadRequest("path=%.256q: %s", path, pathcheck.Advice(path, "/locks/job"))
	}
	if err := checkMetadataAccess(r); err != nil {
		return err
	}
	// Read the body first, so that Stop does not wait for a slow client.
	value, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxLockValue))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return fmt.Errorf("%w: the value of a lock's holder is limited to %d bytes",
			tiers.ErrTooLarge, maxLockValue)
	} else if err != nil {
		return httpjson.BadRequest("read the request body: %w", err)
	}

	b, err := h.enter()
	if err != nil {
		return err
	}
	defer h.requests.Done()
	ctx, cancel := context.WithCancelCause(sessioninfo.WithRecord(r.Context(), describeClient(r)))
	defer cancel(nil)
	defer context.AfterFunc(b.running, func() { cancel(longpoll.ErrStopping) })()

	l := &httpLock{
		path: path, value: value, node: b.node, tier: asCaller(r, b.node).Tier(),
		sessions: b.sessions, renewer: b.renewer,
	}
	return handle(l, ctx, w, r)
}

// startErr returns an error while the node of e, which may be nil, is starting.
func startErr(e *apptier.Entry) error {
	if e == nil || e.Startup == nil || e.Startup.Started() {
		return nil
	}
	return e.Startup.StartErr(tiers.Contract{ReplicatedZxids: true}, false)
}

// describeClient returns the description under which lists of sessions show the client of r.
func describeClient(r *http.Request) *sessioninfo.Record {
	from := traffic.CallerOf(r.Context())
	d := sessioninfo.Description{Client: r.RemoteAddr, Tag: cmp.Or(from.Tag, "HTTP lock")}
	if len(from.Identities) > 0 {
		d.Identity, d.OtherIdentities = from.Identities[0], from.Identities[1:]
	}
	record := sessioninfo.NewRecord(d, nil)
	record.FixedTimeout = r.Method != http.MethodDelete // a client that releases needs no lease
	return record
}

// httpLock is the lock at path, as one request accesses it.
type httpLock struct {
	path     string
	value    []byte // the request's body
	node     tiers.Provider
	tier     tiers.Tier // has the caller's ACL identities
	sessions tiers.SafeSessions
	renewer  sideband.LeaseRenewer
}

// read is linearizable on strong and readonly routes, even at an agent.
func (l *httpLock) read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	q.Fresh = true
	return tiers.Uncached(l.tier).Read(ctx, q)
}

// holderInfo is the response to GET. It has ValueBase64 instead of Value if that is not UTF-8.
type holderInfo struct {
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	Token       int64   `json:"token"`
	Session     string  `json:"session"`
}

// serveHolder describes the first contender, which may be a client of any kind. Unlike
// lock.Election.Leader, it needs no session.
func (l *httpLock) serveHolder(ctx context.Context, w http.ResponseWriter, _ *http.Request) error {
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	for {
		queue, err := l.read(ctx, tiers.Query{Path: l.path, Want: tiers.WantChildren, Contender: "end"})
		if err != nil && !errors.Is(err, tiers.ErrNoNode) {
			return err
		}
		if c := l.tier.Contract(l.path); !c.ReplicatedZxids && !c.Linearizable {
			return &tiers.ContractError{Tier: c.Tier, Path: l.path, What: "a lock",
				Hint: "route the path to the strong tier, or to the readonly one"}
		}
		name, _ := locknames.First(queue.Children)
		if name == "" {
			return httpjson.WithStatus(http.StatusNotFound, fmt.Errorf("the lock %s is free", l.path))
		}

		v, err := l.read(ctx, tiers.Query{Path: l.path + "/" + name, Want: tiers.WantData})
		if errors.Is(err, tiers.ErrNoNode) {
			continue // the holder has left between the two reads
		} else if err != nil {
			return err
		}
		info := holderInfo{Token: int64(v.Stat.Czxid), Session: v.Stat.EphemeralOwner.String()}
		if utf8.Valid(v.Data) {
			info.Value = new(string(v.Data))
		} else {
			info.ValueBase64 = v.Data
		}
		httpjson.Write(w, info)
		return nil
	}
}
