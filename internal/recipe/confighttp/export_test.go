package confighttp

import "net/http"

// ServeHTTP stands in for the admin API, which routes the requests of a server.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/config/value", h.ServeValue)
	mux.HandleFunc("PUT /v1/config/value", h.ServePut)
	mux.HandleFunc("GET /v1/config/values", h.ServeValues)
	mux.HandleFunc("GET /v1/config/log", h.ServeLog)
	mux.HandleFunc("GET /v1/config/diff", h.ServeDiff)
	mux.HandleFunc("PUT /v1/config/rollback", h.ServeRollback)
	mux.HandleFunc("GET /v1/config/releases", h.ServeReleases)
	mux.HandleFunc("GET /v1/config/releases/{name}", h.ServeRelease)
	mux.HandleFunc("GET /v1/config/releases/{name}/diff", h.ServeRolloutDiff)
	mux.HandleFunc("PUT /v1/config/releases/{name}/pause", h.ServePause)
	mux.HandleFunc("PUT /v1/config/releases/{name}/resume", h.ServeResume)
	mux.HandleFunc("PUT /v1/config/releases/{name}/rollback", h.ServeReleaseRollback)
	mux.ServeHTTP(w, r)
}
