package admin

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/strata-coord/strata/internal/httpjson"
)

// guard lets next answer who may ask for it, and writes the audit line of what changes anything.
func (h handler) guard(need func(*http.Request) Role, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { h.guarded(need(r), next, w, r) }
}

func (h handler) guarded(role Role, next http.HandlerFunc, w http.ResponseWriter, r *http.Request) {
	if crossSite(r, role) {
		httpjson.Text(w, http.StatusForbidden,
			"cross-origin request rejected: it was sent by a page of another site")
		return
	}
	began := time.Now()
	who, signedIn, no := h.cfg.Access.admit(r, role)
	if no != nil && role != Changes && h.cfg.Access.admitsAnonymous(r) {
		who, signedIn, no = "anonymous", false, nil
	}
	audited := &audited{ResponseWriter: w, code: http.StatusOK}
	if (role == Changes || role == Registers) && who != "" {
		w = audited
		defer func() {
			level := slog.LevelInfo
			if r.Method == http.MethodPut && audited.code == http.StatusNoContent {
				level = slog.LevelDebug // a renewal, as comes every few seconds
			}
			h.cfg.Logger.Log(r.Context(), level, "audit: change requested", "who", who,
				"from", r.RemoteAddr,
				"what", r.Method+" "+r.URL.RequestURI(), "status", audited.code, "took",
				time.Since(began).Round(time.Millisecond))
		}()
	}
	if no != nil {
		h.auditDenial(r, who, no)
		if no.code == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", `Bearer realm="strata"`)
		}
		httpjson.Text(w, no.code, no.text)
		return
	}
	next(w, withUser(r, user{who, signedIn}))
}

// crossSite tells whether a browser sends this for a page of another site. Such a page can't read
// the answer, so a link to what only reads is harmless.
func crossSite(r *http.Request, role Role) bool {
	if role == Reads && r.Header.Get("Origin") == "" {
		return false
	}
	asked := *r
	asked.Method = http.MethodPost // some of ZooKeeper's commands change things by GET
	return new(http.CrossOriginProtection).Check(&asked) != nil
}

// audited remembers the status of an answer.
type audited struct {
	http.ResponseWriter
	code int
}

func (a *audited) WriteHeader(code int) {
	a.code = code
	a.ResponseWriter.WriteHeader(code)
}

// Unwrap is for http.ResponseController.
func (a *audited) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// ownHost is for what is open to everybody, and yet not to be read by a foreign web page.
func (h handler) ownHost(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if no := h.cfg.Access.checkHost(r); no != nil {
			httpjson.Text(w, no.code, no.text)
			return
		}
		next.ServeHTTP(w, r)
	}
}
