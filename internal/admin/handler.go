package admin

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

// Config supplies the data and operations that [Handler] serves. Every field is required, unless
// its comment says otherwise.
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
	// endpoints that work during a stall, such as probes, metrics, /v1/status and /v1/debug.
	Connections int
	// TakePlace admits an application's long poll, stream or lock request, or a large response,
	// which then does not count against Connections. It may set headers of w. The handler calls
	// release when the request ends.
	TakePlace func(w http.ResponseWriter, r *http.Request) (release func(), err error)
	// UploadBytes returns the memory budget for request bodies; see uploads.
	UploadBytes func() int64
	// MaxBody returns the limit for a single request body, which may exceed UploadBytes.
	MaxBody func() int64
	// ResponseBytes returns the memory budget for large responses; see responseBudget.
	ResponseBytes func() int64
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
	// Reads is the check of /readyz?for=reads. It returns nil if the process is an agent that
	// serves cached data even though it is not ready.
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

	// The handlers of package httpapi.
	Services      *httpapi.Services
	Configuration *httpapi.Config
	Tree          *httpapi.Tree
	Locks         *httpapi.Locks
	LockHolder    *httpapi.Holder
	Sessions      *httpapi.Sessions
	Shards        *httpapi.Shards
	Requests      *httpapi.Traffic
	Limits        *httpapi.Limits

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
	h, err := newHandler(cfg)
	if err != nil {
		return nil, err
	}
	return h.route(h.rows())
}

type handler struct {
	cfg     Config
	monitor *monitor
	metrics http.HandlerFunc
	denials denialLimiter
	users   userMonitor
	slots   chan struct{} // semaphore for the requests that can block on a stalled member

	placeless chan struct{} // semaphore for the large responses that keep their slots
	responses responseBudget
}

func newHandler(cfg Config) (h *handler, err error) {
	h = &handler{
		cfg: cfg, monitor: newMonitor(&cfg), users: userMonitor{access: cfg.Access},
		slots: make(chan struct{}, cfg.Connections-(cfg.Connections+7)/8),

		placeless: make(chan struct{}, cfg.Connections/4),
		responses: responseBudget{
			maxBytes: cfg.ResponseBytes,
			buffers:  make(map[bufferID]*buffer), accounts: make(map[*account]struct{}),
		},
	}
	h.metrics, err = newMetricsHandler(h.monitor)
	return h, err
}

func (h *handler) healthz(w http.ResponseWriter, _ *http.Request) {
	if err := h.cfg.Live(); err != nil {
		httpjson.Text(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	httpjson.Text(w, http.StatusOK, "ok")
}

func (h *handler) status(w http.ResponseWriter, r *http.Request) {
	s := h.monitor.report()
	if !httpapi.CallerOf(r).Operator {
		s.redact(time.Now())
	}
	if s.Members == nil {
		s.Members = []coord.Member{}
	}
	httpjson.WriteIndented(w, s)
}
