package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/internal/httpjson"
)

// Config feeds the handler. Its functions are called at each request, concurrently; they must not
// block for long. Where Status, Ready, Discovery, Traffic, Hangs or Disk do so all the same, the
// handler answers without them, and tells what they wait for.
type Config struct {
	// Status tells the member's state. Required.
	Status func() Status
	// Self is what never changes of Status, for a member that hangs before it was asked.
	Self Status
	// Hangs tells what does not get on in the member. It must not wait for it. Nil: nothing is
	// known.
	Hangs func() []Hang
	// Disk tells of the member's disk; nil: nothing is known.
	Disk func() *Disk
	// Log has the last messages, for /v1/debug. Nil: there are none.
	Log *Log
	// Connections is how many the server takes at once. An eighth of them stays free for what works
	// while the member hangs: probes, metrics, /v1/status and /v1/debug. 0: there is no bound.
	Connections int
	// Traffic tells what the client listener has done. Nil: the member serves no clients.
	Traffic func() Traffic
	// Command answers a command of ZooKeeper's AdminServer by its canonical name, with an object;
	// arg gives arguments, empty for none. Nil: the member serves no ZooKeeper clients.
	Command func(name string, arg func(string) string) (json.Marshaler, error)
	// Ready is nil when clients are served, else the reason why not. Nil func: ask Status.
	Ready func() error
	// Discovery is nil when clients of eventual routes are served, else the reason why not: a
	// member without a majority serves them though it is not ready. Nil func: it is as Ready.
	Discovery func() error
	// Quorum is the additional condition of /readyz?for=quorum. It returns nil if the member is
	// connected to a quorum and has its vote. If nil, Status must not be ReadOnly and, except on an
	// agent, must name a leader.
	Quorum func() error
	// Reads returns nil if cached data is served even though Ready fails, for /readyz?for=reads. If
	// nil, only Ready and Discovery count.
	Reads func() error
	// Backup answers /v1/backup. Nil: it is not offered.
	Backup Backup
	// Outcome answers /v1/outcome. Nil: it is not offered.
	Outcome OutcomeFunc
	// Members and ChangeMember answer /v1/members. Nil: it is not offered.
	Members      func(context.Context) ([]MemberStatus, error)
	ChangeMember ChangeMember
	// Leave answers /v1/leave. Nil: it is not offered.
	Leave Leave
	// Upgrade answers /v1/upgrade. Nil: it is not offered.
	Upgrade func(context.Context) error
	// ChangeRoutes answers POST /v1/routes. Nil: it is not offered.
	ChangeRoutes func(context.Context, RouteChange) (RoutesAnswer, error)
	// Restore answers /v1/restore. Nil: it is not offered.
	Restore Restore
	// Services answers /v1/services and what is below it, /v1/http_sd and /v1/openapi.yaml.
	// Requests other than GET need the role Registers, and Changes to drain. Nil: it is not
	// offered.
	Services http.Handler
	// Configuration answers below /v1/config. GET needs the role BacksUp, as it tells data, and
	// other requests Changes. Nil: it is not offered.
	Configuration http.Handler
	// Tree answers /v1/tree and what is below it. GET needs the role BacksUp, as it tells data, and
	// DELETE Changes. Nil: it is not offered.
	Tree http.Handler
	// Locks answers GET /v1/locks. Nil: it is not offered.
	Locks http.Handler
	// Requests answers GET /v1/traffic and what is below it. Nil: it is not offered.
	Requests http.Handler
	// Limits answers /v1/limits and what is below it. Requests other than GET need the role
	// Changes. Nil: it is not offered.
	Limits http.Handler
	// Public wraps what answers requests of users: Services, Configuration, Tree and Locks. See
	// Paths. Nil: they are asked directly.
	Public func(http.Handler) http.Handler
	// Metrics are those of other parts of the program, for /metrics.
	Metrics []prometheus.Collector
	// Registerer, if not nil, also receives Metrics and the handler's own collector, but not the Go
	// and process collectors.
	Registerer prometheus.Registerer
	// Access decides who may ask. Nil: everybody who reaches the handler may, so the program keeps
	// others away from it. Requests of foreign web pages change nothing in either case.
	Access *Access
	// Logger receives audit records: changes and backup downloads at level info, rejected
	// credentials at level warn. If nil, nothing is logged.
	Logger *slog.Logger
}

// Handler serves the listener's paths.
func Handler(cfg Config) (http.Handler, error) {
	if cfg.Status == nil {
		return nil, errors.New("admin: Config.Status is missing")
	}
	if cfg.Ready == nil {
		cfg.Ready = func() error {
			if s := cfg.Status(); !s.Ready {
				return errors.New(s.Reason)
			}
			return nil
		}
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.complete()
	h := handler{cfg: cfg, door: newDoor(&cfg), denials: new(denialLimiter)}
	registry, err := newRegistry(h.door)
	if err != nil {
		return nil, err
	}
	return h.sparing(patient(h.mux(registry))), nil
}

const (
	mostScrapes = 16
	scrapeTime  = 10 * time.Second
)

// complete sets defaults for missing functions.
func (c *Config) complete() {
	if c.Quorum == nil {
		c.Quorum = func() error {
			if s := c.Status(); s.ReadOnly || s.Leader == "" && s.Role != RoleAgent {
				return errors.New("not connected to a leader with a quorum")
			}
			return nil
		}
	}
	if c.Hangs == nil {
		c.Hangs = func() []Hang { return nil }
	}
	if c.Disk == nil {
		c.Disk = func() *Disk { return nil }
	}
	if c.Traffic == nil {
		c.Traffic = func() Traffic { return Traffic{} }
	}
}

type handler struct {
	cfg     Config
	door    *door
	denials *denialLimiter
}

// sparing leaves connections free for the door: other requests may hang with the member.
func (h handler) sparing(next http.Handler) http.Handler {
	if h.cfg.Connections <= 0 {
		return next
	}
	busy := make(chan struct{}, h.cfg.Connections-(h.cfg.Connections+7)/8)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isDoor(r.URL.Path) {
			select {
			case busy <- struct{}{}:
				defer func() { <-busy }()
			default:
				w.Header().Set("Retry-After", "10")
				httpjson.Text(w, http.StatusServiceUnavailable,
					fmt.Sprintf("too many admin requests in flight (%d): run \"strata status\" "+
						"to check whether this server is stalled", cap(busy)))
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// isDoor tells whether what answers at a path takes no lock of the member's data.
func isDoor(path string) bool {
	switch path {
	case "/", "/healthz", "/readyz", "/metrics", "/v1/status", "/v1/debug", "/v1/access",
		"/v1/disk":
		return true
	}
	return strings.HasPrefix(path, "/debug/pprof/") || strings.HasPrefix(path, "/page/")
}

// lacks answers a request for what this process does not offer.
func (h handler) lacks(w http.ResponseWriter, what string) {
	if h.door.look().Role == RoleAgent {
		what = "this is an agent: send the request to a member"
	}
	httpjson.Text(w, http.StatusNotImplemented, what)
}

// offered hands a request on to who answers for something; nil: nobody does.
func (h handler) offered(next http.Handler, lacking string) http.HandlerFunc {
	if next == nil {
		return func(w http.ResponseWriter, _ *http.Request) { h.lacks(w, lacking) }
	}
	return next.ServeHTTP
}

func (h handler) index(w http.ResponseWriter, _ *http.Request) {
	httpjson.Text(w, http.StatusOK, `strata

/healthz       liveness probe
/readyz        readiness probe; see also ?for=quorum, discovery or reads
/metrics       Prometheus metrics
/v1/status     member and cluster status as JSON
/v1/debug      goroutines, memory and recent log messages; works during a stall
/debug/pprof/  Go runtime profiles
/v1/services   service discovery; see /v1/openapi.yaml
/v1/config/log?path=PATH  version history of a value; see /v1/config/openapi.yaml
/v1/traffic    request statistics by path, client and operation
/v1/limits     client rate limits
/v1/tree?path=PATH  a znode and its children
/v1/locks      lock holders and waiters
/v1/disk       free disk space and fsync latency
/v1/access     your user name and role
/v1/backup     download a backup of the replicated tree
/v1/members    cluster members and their replication lag
/v1/routes     routes from path prefixes to tiers
/v1/restore    POST a backup to replace the replicated tree
/v1/leave      POST to remove this member from the cluster permanently
/v1/upgrade    POST to raise the cluster's feature level
/v1/outcome    look up whether a write was applied
/commands      ZooKeeper AdminServer commands`)
}

func (h handler) healthz(w http.ResponseWriter, _ *http.Request) {
	httpjson.Text(w, http.StatusOK, "ok")
}

func (h handler) status(w http.ResponseWriter, _ *http.Request) {
	s := h.door.report()
	if s.Members == nil {
		s.Members = []Member{}
	}
	if s.Routes == nil {
		s.Routes = []Route{}
	}
	httpjson.WriteIndented(w, s)
}
