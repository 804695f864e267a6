package admin

import (
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Path describes one HTTP endpoint of the admin API.
type Path struct {
	Pattern string // an http.ServeMux pattern, such as "GET /v1/locks"
	// Public is true for application endpoints, which pass through Config.Public and can be
	// throttled. Operator endpoints bypass it, so that they remain usable under overload.
	Public bool
}

// Paths returns all HTTP endpoints of the admin API.
func Paths() (all []Path) {
	for _, p := range (handler{}).paths(http.NotFoundHandler()) {
		all = append(all, p.Path)
	}
	return all
}

// path is an HTTP endpoint together with its required privilege and its handler.
type path struct {
	Path
	need func(*http.Request) privilege // nil if the route needs none or checks it itself
	next http.HandlerFunc
}

// always returns a function that requires the same privilege for every request.
func always(need privilege) func(*http.Request) privilege {
	return func(*http.Request) privilege { return need }
}

func byMethod(reads, changes privilege) func(*http.Request) privilege {
	return func(r *http.Request) privilege {
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			return reads
		}
		return changes
	}
}

func open(pattern string, next http.HandlerFunc) path {
	return path{Path{pattern, false}, nil, next}
}

func operators(pattern string, need func(*http.Request) privilege, next http.HandlerFunc) path {
	return path{Path{pattern, false}, need, next}
}

func public(pattern string, need func(*http.Request) privilege, next http.HandlerFunc) path {
	return path{Path{pattern, true}, need, next}
}

func (h handler) paths(metrics http.Handler) []path {
	tree := h.optional(h.cfg.Tree, "the znode API is not enabled on this server")
	services := h.optional(h.cfg.Services, "service discovery is not enabled on this server")
	traffic := h.optional(h.cfg.Requests, "traffic analysis is not enabled on this server")
	limits := h.optional(h.cfg.Limits, "rate limits are not enabled on this server")
	values := h.optional(h.cfg.Configuration, "the configuration API is not enabled on this server")
	holder := h.optional(h.cfg.LockHolder, "the lock API is not enabled")
	return []path{
		open("GET /{$}", h.root),
		open("GET /page/{file}", h.requireAllowedHost(http.HandlerFunc(h.serveConsole))),
		open("GET /healthz", h.healthz),
		open("GET /readyz", h.readyz),
		open("OPTIONS /healthz", h.healthz), // the default method of HAProxy's health checks
		open("OPTIONS /readyz", h.readyz),
		open("GET /metrics", metrics.ServeHTTP),

		operators("POST /page/diff", always(backUp), previewEdit),
		operators("GET /v1/access", always(viewAccess), h.access),
		operators("GET /v1/security", always(inspect), h.security),
		operators("GET /v1/disk", always(viewStatus), h.disk),
		operators("GET /v1/status", always(viewStatus), h.status),
		operators("GET /v1/debug", always(backUp), h.debug),
		operators("GET /debug/pprof/{$}", always(backUp), h.profileList),
		operators("GET /debug/pprof/{name}", always(backUp), h.profile),
		operators("GET /v1/backup", always(backUp), h.backupEndpoint(h.withNode(h.backup))),
		operators("POST /v1/backup/stored", always(backUp), h.backupEndpoint(h.requireNode(h.backupStored))),
		operators("GET /v1/verify", always(backUp), h.withNode(verify)),
		operators("GET /v1/outcome", always(inspect), h.withNode(outcome)),
		operators("POST /v1/outcome", always(administer), h.withNode(outcome)),
		operators("GET /v1/restore", always(inspect), h.restoreEndpoint(h.withNode(restorePlan))),
		operators("POST /v1/restore", always(administer), h.restoreEndpoint(h.requireNode(h.restore))),
		operators("POST /v1/restore/subtree", always(administer),
			h.restoreEndpoint(h.withNode(h.restoreSubtree))),
		operators("GET /v1/routes", always(viewStatus), h.routes),
		operators("POST /v1/routes", always(administer), h.requireNode(h.changeRoutes)),
		operators("GET /v1/upgrade", always(viewStatus), h.upgrade),
		operators("GET /v1/members", always(viewStatus), h.members),
		operators("DELETE /v1/sessions/{id}", always(administer), h.withNode(endSession)),
		h.operation("POST /v1/members/{name}", operation{
			confirm: "members", effect: "this request changes the cluster membership",
			done: "done",
			run:  changeMember,
		}),
		h.operation("POST /v1/prepare-stop", operation{
			confirm: "prepare-stop",
			effect:  "this member may give up its vote",
			done:    "ready to stop",
			run:     prepareStop,
		}),
		h.operation("POST /v1/leave", operation{
			confirm: "leave", confirmMember: true,
			effect: "leaving permanently removes this member from its cluster and stops it",
			done:   "left",
			run:    h.leave,
		}),
		h.operation("POST /v1/upgrade", operation{
			confirm: "upgrade",
			effect:  "after this upgrade, members that run earlier releases can no longer join the cluster",
			done:    "done",
			run:     raiseLevel,
		}),
		h.operation("POST /v1/finalize", operation{
			confirm: "finalize", effect: "a finalized migration cannot be rolled back to ZooKeeper",
			done: "done",
			run:  func(r *http.Request, node Node) error { return node.FinalizeMigration(r.Context()) },
		}),
		operators("GET /v1/traffic", always(inspect), traffic),
		operators("GET /v1/traffic/", always(inspect), traffic),
		operators("/v1/limits", byMethod(inspect, administer), limits),
		operators("/v1/limits/", byMethod(inspect, administer), limits),
		operators("GET /v1/sessions", always(inspect), h.optional(h.cfg.Sessions,
			"the session API is not enabled on this server")),
		operators("GET /commands", always(viewStatus), h.commandList),
		operators("GET /commands/{$}", always(viewStatus), h.commandList),
		operators("/commands/{name}", commandPrivilege, h.serveCommand),

		public("GET /v1/tree", always(readData), tree),
		public("GET /v1/tree/find", always(readData), tree),
		public("GET /v1/tree/value", always(readData), tree),
		public("DELETE /v1/tree", always(writeData), tree),
		public("GET /v1/locks", always(viewStatus), h.optional(h.cfg.Locks,
			"the lock API is not enabled")),
		public("GET /v1/locks/openapi.yaml", always(viewStatus), holder),
		public("GET /v1/locks/holder", always(readData), holder),
		public("POST /v1/locks/holder", always(writeData), holder),
		public("PUT /v1/locks/holder", always(writeData), holder),
		public("DELETE /v1/locks/holder", always(writeData), holder),
		public("GET /v1/shards", always(viewStatus), h.optional(h.cfg.Shards,
			"the shard API is not enabled")),
		public("/v1/config/", byMethod(readData, changeData), values),
		public("PUT /v1/config/value", always(writeData), values),
		public("PUT /v1/config/rollback", always(writeData), values),
		public("/v1/services", byMethod(viewStatus, register), services),
		public("/v1/services/", byMethod(viewStatus, register), services),
		public("/v1/http_sd", byMethod(viewStatus, register), services),
		public("/v1/openapi.yaml", byMethod(viewStatus, register), services),
		// These endpoints require the operator role, Changes, so that an application that may
		// register instances cannot take other instances out of service.
		public("PUT /v1/services/{service}/{id}/drain", always(changeData), services),
		public("DELETE /v1/services/{service}/{id}/drain", always(changeData), services),
		public("PUT /v1/services/{service}/-/policy", always(changeData), services),
		public("DELETE /v1/services/{service}", always(changeData), services),
	}
}

// mux builds the router for all routes, with authorization and throttling.
func (h handler) mux(registry *prometheus.Registry) http.Handler {
	mux := http.NewServeMux()
	for _, p := range h.paths(promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorLog: slog.NewLogLogger(h.cfg.Logger.Handler(), slog.LevelWarn),
		// These limits keep scrapes from piling up if an application's metrics collector blocks.
		MaxRequestsInFlight: maxScrapes, Timeout: scrapeTimeout,
	})) {
		next := p.next
		if p.Public && h.cfg.Public != nil {
			next = h.cfg.Public(next).ServeHTTP
		}
		if p.need != nil {
			next = h.guard(p.need, next)
		}
		mux.HandleFunc(p.Pattern, next)
	}
	return mux
}
