package discoveryhttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Node provides access to the cluster. *coord.Node and *agent.Agent implement it.
type Node interface {
	discovery.Reader
	NewSession(ctx context.Context, timeout time.Duration) (*session.Session, error)
}

// Config configures a [Handler]. Node is required.
type Config struct {
	Node Node
	// Dir is the parent znode of all services. The default is /services.
	Dir string
	// Options are passed to discovery.Follow when the Handler watches a service. Registrations use
	// these watchers too, so leave out discovery.Matching: each request has its own selection.
	Options []discovery.Option
	// MaxWaiting limits concurrent long polls and event streams, each of which occupies a
	// connection. The default is 100,000.
	MaxWaiting int
	// Caller returns the name of the operator who sent a request, which is recorded when the
	// request drains an instance. If nil, drains are attributed to an unnamed operator.
	Caller func(*http.Request) string
	// Storage keeps registrations across restarts. By default they are kept only in memory.
	Storage Storage
	// Operator returns additional ACL identities for an operator's request: one that drains an
	// instance, ends a drain, sets a policy or removes a service. If nil, such requests have only
	// the identities of Node.
	Operator func(*http.Request) []tiers.Identity
}

const (
	// maxServices limits the number of services that a Handler watches at the same time, apart
	// from those in awaitedServices.
	maxServices = 4096
	// requestTimeout is how long a request waits for the cluster.
	requestTimeout = 5 * time.Second
	// maxPause is how long a client may take to send a request body.
	maxPause = 15 * time.Second
)

// Handler serves the service discovery API under /v1. Its methods may be called concurrently.
type Handler struct {
	node      Node
	dir       string
	caller    func(*http.Request) string // may be nil; see Config.Caller
	operator  func(*http.Request) []tiers.Identity
	mux       *http.ServeMux
	directory *discovery.Directory
	awaited   awaitedServices
	registrar *registrar
	waiting   longpoll.Limit
	bodies    bodyCache
	indexes   indexCache

	running context.Context // canceled by Close to end long polls and streams
	stop    context.CancelFunc
}

// New returns a Handler, which the caller must close. It returns strata.ErrBadArguments if cfg is
// invalid.
func New(cfg Config) (*Handler, error) {
	cfg.Dir = cmp.Or(cfg.Dir, servicedir.Root)
	cfg.MaxWaiting = cmp.Or(cfg.MaxWaiting, longpoll.DefaultLimit)
	switch {
	case cfg.Node == nil:
		return nil, fmt.Errorf("discoveryhttp: Config.Node is missing: %w", tiers.ErrBadArguments)
	case cfg.Dir == "/" || !tiers.ValidPath(cfg.Dir):
		return nil, fmt.Errorf("discoveryhttp: Config.Dir %q: want a path like /services: %w",
			cfg.Dir, tiers.ErrBadArguments)
	case cfg.MaxWaiting < 0:
		return nil, fmt.Errorf("discoveryhttp: Config.MaxWaiting is %d: %w", cfg.MaxWaiting,
			tiers.ErrBadArguments)
	}
	h := &Handler{
		node: cfg.Node, caller: cfg.Caller, operator: cfg.Operator,
		dir: cfg.Dir, mux: http.NewServeMux(), waiting: make(longpoll.Limit, cfg.MaxWaiting),
		directory: discovery.NewDirectory(cfg.Node, cfg.Dir, maxServices, cfg.Options...),
		registrar: newRegistrar(cfg.Node, cfg.Dir, cfg.Storage),
	}
	h.awaited = awaitedServices{
		shared: h.directory, byName: make(map[string]*awaitedService),
		newOwn: func() *discovery.Directory { return discovery.NewDirectory(cfg.Node, cfg.Dir, 1, cfg.Options...) },
	}
	h.running, h.stop = context.WithCancel(context.Background())
	for pattern, route := range h.routes() {
		h.mux.Handle(pattern, &route)
	}
	h.mux.HandleFunc("/", h.unknown)
	return h, nil
}

// routes returns the route for each URL pattern. servicejson.OpenAPI must describe the same routes,
// and the table in package admin must list them.
func (h *Handler) routes() map[string]route {
	var none httpinput.Input
	return map[string]route{
		"GET /v1/services":                   {h.listServices, servicejson.ListInput},
		"GET /v1/services/{service}":         {keyed(h.service), servicejson.LookupInput},
		"GET /v1/services/{service}/{id}":    {keyed(h.instance), none},
		"PUT /v1/services/{service}/{id}":    {h.put, servicejson.RegisterInput},
		"DELETE /v1/services/{service}/{id}": {keyed(h.delete), none},

		"PUT /v1/services/{service}/{id}/drain":    {keyed(h.mark), servicejson.DrainInput},
		"DELETE /v1/services/{service}/{id}/drain": {keyed(h.mark), servicejson.UndrainInput},
		"GET /v1/services/{service}/-/settings":    {keyed(h.getSettings), none},
		"PUT /v1/services/{service}/-/policy":      {keyed(h.setPolicy), servicejson.PolicyInput},
		"DELETE /v1/services/{service}":            {keyed(h.removeService), none},

		"GET /v1/http_sd":      {h.targets, servicejson.TargetsInput},
		"GET /v1/openapi.yaml": {h.describe, none},
	}
}

// unknown responds with 404 or 405 to a request that matches no route.
func (h *Handler) unknown(w http.ResponseWriter, r *http.Request) {
	var methods []string
	for _, m := range []string{http.MethodGet, http.MethodPut, http.MethodDelete} {
		other := *r
		other.Method = m
		if _, pattern := h.mux.Handler(&other); pattern != "/" {
			methods = append(methods, m)
		}
	}
	if len(methods) == 0 {
		httpjson.Text(w, http.StatusNotFound,
			"no endpoint at "+r.URL.Path+": see /v1/openapi.yaml, and encode slashes in service names as %2F")
		return
	}
	w.Header().Set("Allow", strings.Join(methods, ", "))
	httpjson.Text(w, http.StatusMethodNotAllowed, r.URL.Path+" does not support "+r.Method+
		": use "+strings.Join(methods, ", ")+" (see /v1/openapi.yaml)")
}

// ServeHTTP implements http.Handler. It ends a response if a write to the client blocks for 30
// seconds.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { delivery.Serve(h.mux, w, r) }

// Close ends long polls and streams, and rejects later requests. Instances that were registered
// through the Handler remain for 30 seconds, so that their clients can renew them at another
// server. Call Close before closing the node.
func (h *Handler) Close() {
	h.stop()
	h.registrar.close()
	h.directory.Close()
}

func (h *Handler) describe(w http.ResponseWriter, _ *http.Request) error {
	send(w, "application/yaml", []byte(servicejson.OpenAPI))
	return nil
}

// maxName is the maximum length of a service name or instance ID, in bytes.
const maxName = 255

// instanceKey identifies an instance, or an entire service if id is empty.
type instanceKey struct{ service, id string }

// parseKey extracts the service and instance ID from the URL.
func parseKey(r *http.Request) (instanceKey, error) {
	at := instanceKey{r.PathValue("service"), r.PathValue("id")}
	path := "/" + at.service
	if at.id != "" {
		path += "/" + at.id
	}
	switch {
	case len(at.service) > maxName || len(at.id) > maxName:
		return at, httpjson.BadRequest("the service name or instance ID is longer than %d bytes", maxName)
	case strings.Contains(at.id, "/"):
		return at, httpjson.BadRequest("invalid instance ID %q: it must not contain a slash", at.id)
	case !tiers.ValidPath(path):
		return at, httpjson.BadRequest("invalid name %q: names must not contain control characters or be . or ..", path)
	}
	return at, nil
}

// keyed returns an endpoint for the service or the instance that the URL names.
func keyed(serve func(http.ResponseWriter, *http.Request, instanceKey) error) endpoint {
	return func(w http.ResponseWriter, r *http.Request) error {
		at, err := parseKey(r)
		if err != nil {
			return err
		}
		return serve(w, r, at)
	}
}

// useWatcher is directory.Use with the timeout of a request.
func useWatcher(
	r *http.Request, directory *discovery.Directory, name string,
) (_ *discovery.Watcher, release func(), _ error) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	return directory.Use(ctx, name)
}

// instance serves GET /v1/services/{service}/{id}.
func (h *Handler) instance(w http.ResponseWriter, r *http.Request, at instanceKey) error {
	watcher, release, err := useWatcher(r, h.directory, at.service)
	if err != nil {
		return err
	}
	defer release()
	i := watcher.Set().Get(at.id)
	if i == nil {
		return httpjson.Errorf(http.StatusNotFound, "service %s has no instance %s", at.service, at.id)
	}
	sendJSON(w, servicejson.InstanceOf(i))
	return nil
}

// endpoint serves a request. If it returns an error, it has sent nothing.
type endpoint func(http.ResponseWriter, *http.Request) error

// route is an endpoint with the input that it accepts.
type route struct {
	serve endpoint
	input httpinput.Input
}

// ServeHTTP implements http.Handler.
func (x *route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := x.input.Check(r)
	if err == nil {
		err = x.serve(w, r)
	}
	if errors.Is(err, tiers.ErrClosed) && !errors.Is(err, tiers.ErrUnknownOutcome) {
		err = longpoll.ErrStopping
	}
	if err != nil {
		httpjson.Error(w, err, lostRaces...)
	}
}

// statusOf returns the HTTP status for err. It is 503 if a retry may succeed.
func statusOf(err error) int { return httpjson.Status(err, lostRaces...) }

// lostRaces lists the errors that indicate a concurrent change, so that a retry may succeed. They
// can have no other cause, because requests carry no znode versions and handlers report a missing
// service or instance explicitly.
var lostRaces = []httpjson.Mapping{
	{Err: tiers.ErrNoNode, Status: http.StatusServiceUnavailable},
	{Err: tiers.ErrBadVersion, Status: http.StatusServiceUnavailable},
}
