package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
)

// Config supplies the data and operations that [Handler] serves. Every field is required, unless its
// comment says otherwise.
//
// The callbacks are called concurrently and should return promptly. If Status, Ready, Discovery,
// Traffic, Hangs or Disk blocks, the handler responds without its result and reports the stall.
type Config struct {
	// Status returns the current status of the process.
	Status func() Status
	// Self holds the parts of the status that never change. The handler serves it if the Status
	// callback blocks before it has ever returned a result.
	Self Status
	// Hangs returns the member's stalled operations, and must not block on them.
	Hangs func() []coord.Hang
	// Disk returns the state of the member's disk, or nil if that is unknown.
	Disk func() *Disk
	// Log provides the recent log messages for /v1/debug.
	Log *Log
	// Connections is the HTTP server's connection limit. The handler reserves an eighth of it for
	// endpoints that work during a stall, such as probes, metrics, /v1/status and /v1/debug. Long
	// polls, event streams and waiting lock requests are not counted, so limit those in Public.
	Connections int
	// UploadBytes returns the memory budget for request bodies; see uploads.
	UploadBytes func() int64
	// Traffic returns the counters of the ZooKeeper listener.
	Traffic func() Traffic
	// Command runs the ZooKeeper AdminServer command with the given canonical name and returns a
	// JSON object. arg returns a query parameter, or "" if it is absent.
	Command func(name string, arg func(string) string) (json.Marshaler, error)
	// Live returns an error if the process can no longer serve and must be restarted, which fails
	// /healthz. It must not block.
	Live func() error
	// Ready returns nil if the process serves clients, or else the reason why it does not.
	Ready func() error
	// Discovery returns nil if the process is a member that serves the gossip-replicated paths that
	// service discovery uses. A member without a quorum is not ready, but still serves these paths.
	Discovery func() error
	// Quorum is the additional check of /readyz?for=quorum. It returns nil if the process is
	// connected to a quorum and, if it is a member, can vote.
	Quorum func() error
	// Reads is the check of /readyz?for=reads. It returns nil if the process is an agent that serves
	// cached data even though it is not ready.
	Reads func() error
	// SecurityWarnings implements GET /v1/security.
	SecurityWarnings func(context.Context) []string
	// Node returns the node that runs the cluster operations, or an error while the server is
	// starting or stopping. If the server has an agent.Agent, Node, Members and Overview return
	// [ErrAgent].
	Node func() (Node, error)
	// Members implements GET /v1/members.
	Members func(context.Context) ([]MemberStatus, error)
	// Overview returns a voter's view of the cluster. It is called while Status has the role
	// [RoleAgent], and therefore lacks those facts.
	Overview func(context.Context) (Overview, error)
	// Left is called when POST /v1/leave has removed the member from its cluster.
	Left func()
	// DisableBackup and DisableRestore turn off /v1/backup and /v1/restore.
	DisableBackup, DisableRestore bool

	// Services serves /v1/services and its subpaths, /v1/http_sd and /v1/openapi.yaml. Registering
	// an instance requires the role [Registers]. Draining an instance, changing a service's policy
	// and removing a service require the role [Changes].
	Services http.Handler
	// Configuration serves the paths under /v1/config. GET requires the role App or BacksUp because
	// it exposes stored data, to which the handler must apply ACLs. Other methods require Changes.
	Configuration http.Handler
	// Tree serves /v1/tree and its subpaths. GET requires the role App or BacksUp, as for
	// Configuration. DELETE requires Writer.
	Tree http.Handler
	// Locks serves GET /v1/locks.
	Locks http.Handler
	// LockHolder serves /v1/locks/holder. GET requires App or BacksUp, and other methods Writer.
	// It also serves GET /v1/locks/openapi.yaml.
	LockHolder http.Handler
	// Sessions serves GET /v1/sessions.
	Sessions http.Handler
	// Shards serves GET /v1/shards.
	Shards http.Handler
	// Requests serves traffic analysis at GET /v1/traffic and its subpaths.
	Requests http.Handler
	// Limits serves /v1/limits and its subpaths. Methods other than GET require the role Changes.
	Limits http.Handler
	// Public is optional middleware, typically a rate limiter, for the endpoints that applications
	// use: Services, Configuration, Tree, Locks, LockHolder and Shards. See [Paths].
	Public func(http.Handler) http.Handler
	// Metrics are additional collectors to expose at /metrics.
	Metrics []prometheus.Collector
	// Registerer, if not nil, also receives Metrics and the handler's own collector, but not the Go
	// and process collectors.
	Registerer prometheus.Registerer
	// Access is the authorization policy.
	Access *Access
	// Logger receives audit records: changes and backup downloads at level info, rejected
	// credentials at level warn.
	Logger *slog.Logger
}

// Handler returns the HTTP handler for the admin API and the console. It is safe for concurrent
// use. Handler fails if a metrics collector cannot be registered.
func Handler(cfg Config) (http.Handler, error) {
	h := handler{cfg: cfg, monitor: newMonitor(&cfg), denials: new(denialLimiter)}
	h.users = &userMonitor{access: cfg.Access}
	registry, err := newRegistry(h.monitor)
	if err != nil {
		return nil, err
	}
	bodies := &uploads{maxBytes: cfg.UploadBytes, maxReading: cfg.Connections * 3 / 8}
	return h.reserveConnections(bodies.limit(h.mux(registry))), nil
}

const (
	maxScrapes    = 16
	scrapeTimeout = 10 * time.Second
)

type handler struct {
	cfg     Config
	monitor *monitor
	denials *denialLimiter
	users   *userMonitor
}

// reserveConnections limits concurrent requests that can block on a stalled member, so that
// connections remain available for probes and diagnostics.
func (h handler) reserveConnections(next http.Handler) http.Handler {
	busy := make(chan struct{}, h.cfg.Connections-(h.cfg.Connections+7)/8)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !worksDuringStall(r.URL.Path) && !longpoll.Waits(r) {
			select {
			case busy <- struct{}{}:
				defer func() { <-busy }()
			default:
				w.Header().Set("Retry-After", "10")
				httpjson.Text(w, http.StatusServiceUnavailable,
					fmt.Sprintf("too many admin requests in flight (%d): run \"strata status\" to check whether this server is stalled", cap(busy)))
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// worksDuringStall reports whether the endpoint at path responds without waiting for the member's
// locks.
func worksDuringStall(path string) bool {
	switch path {
	case "/", "/healthz", "/readyz", "/metrics", "/v1/status", "/v1/debug", "/v1/access",
		"/v1/disk":
		return true
	}
	return strings.HasPrefix(path, "/debug/pprof/") || strings.HasPrefix(path, "/page/")
}

// unsupported returns a handler that responds with 501, for a feature that this process lacks.
func (h handler) unsupported(reason string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		text := reason
		if h.monitor.currentStatus().Role == RoleAgent {
			text = ErrAgent.Error()
		}
		httpjson.Text(w, http.StatusNotImplemented, text)
	}
}

// optional returns next, or a handler that responds with 501 and the given message if next is nil.
func (h handler) optional(next http.Handler, lacking string) http.HandlerFunc {
	if next == nil {
		return h.unsupported(lacking)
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
/v1/traffic    request statistics by path, client and operation; see also /v1/traffic/cluster
/v1/limits     client rate limits
/v1/tree?path=PATH  a znode and its children
/v1/locks      lock holders and waiters; to take a lock, see /v1/locks/openapi.yaml
/v1/shards     shard owners and pending moves
/v1/disk       free disk space and fsync latency
/v1/access     your user name and role
/v1/security   what is open to clients without credentials
/v1/backup     download a backup of the replicated tree
/v1/members    cluster members and their replication lag
/v1/verify     compare the members' replicas and list the paths that differ
/v1/routes     routes from path prefixes to tiers
/v1/restore    POST a backup to replace the replicated tree
/v1/restore/subtree?path=PATH  POST a backup to restore one subtree
/v1/prepare-stop  POST to wait until this member can stop without losing the quorum
/v1/sessions/ID  DELETE to end a session and free its locks
/v1/leave      POST to remove this member from the cluster permanently
/v1/upgrade    the cluster's feature level; POST to raise it
/v1/finalize   POST to finalize a migration from ZooKeeper
/v1/outcome    look up whether a write was applied
/commands      ZooKeeper AdminServer commands`)
}

func (h handler) healthz(w http.ResponseWriter, _ *http.Request) {
	if err := h.cfg.Live(); err != nil {
		httpjson.Text(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, "ok")
}

func (h handler) status(w http.ResponseWriter, r *http.Request) {
	s := h.monitor.report()
	if !httpapi.CallerOf(r).Operator {
		s.redact(time.Now())
	}
	if s.Members == nil {
		s.Members = []coord.Member{}
	}
	httpjson.WriteIndented(w, s)
}
