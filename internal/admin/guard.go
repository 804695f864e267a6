package admin

import (
	"net/http"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// guard wraps next with authorization and writes an audit record for requests that modify state.
func (h handler) guard(need func(*http.Request) privilege, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { h.guarded(need(r), next, w, r) }
}

func (h handler) guarded(
	need privilege, next http.HandlerFunc, w http.ResponseWriter, r *http.Request,
) {
	role := need.role
	if crossSite(r, role) {
		httpjson.Text(w, http.StatusForbidden,
			"cross-origin request rejected: it was sent by a page of another site")
		return
	}
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		next = httpinput.Guard(next)
	} else if role == Changes { // AdminServer commands read or write with any method
		next = httpinput.GuardCommand(next)
	}
	who, no := h.admit(r, need)
	if a := h.cfg.Access; !who.signedIn && a.offersLocalToken(r) {
		if file := a.LocalToken.File(); file != "" {
			w.Header().Set(localtoken.Header, file)
		}
	}
	if (role == Changes || role == Writer || role == Registers) && who.name != "" {
		var record func()
		w, r, record = h.auditChange(w, r, who, role)
		defer record()
	}
	started := false // the response has begun, so it cannot carry a refusal
	switch {
	case no != nil:
	case isStream(r), respondsLate(r):
		no, started = h.serveReauthorized(need, next, w, withCaller(r, who))
	default:
		next(w, withCaller(r, who))
	}
	if no != nil {
		h.auditDenial(r, who.name, no)
	}
	if no != nil && !started {
		if no.code == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", `Bearer realm="strata"`)
		}
		if no.tokenFile != "" {
			w.Header().Set(localtoken.Header, no.tokenFile)
		}
		httpjson.Text(w, no.code, no.text)
	}
}

// admit is like Access.authorize, but also admits the callers that need no credentials.
func (h handler) admit(r *http.Request, need privilege) (caller, *refusal) {
	who, no := h.cfg.Access.authorize(r, need)
	if no != nil && need.role != Changes && h.cfg.Access.admitsAnonymous(r) {
		return caller{name: "anonymous"}, nil
	}
	return who, no
}

// crossSite reports whether r is a cross-origin browser request that must be rejected. Plain links
// to read-only endpoints are allowed, because the linking page cannot read the response.
func crossSite(r *http.Request, role Role) bool {
	if role == Reads && r.Header.Get("Origin") == "" {
		return false
	}
	asPost := *r
	asPost.Method = http.MethodPost // some ZooKeeper commands modify state on GET
	return new(http.CrossOriginProtection).Check(&asPost) != nil
}

// statusRecorder captures the status code of a response for the audit log.
type statusRecorder struct {
	http.ResponseWriter
	code int
}

func (a *statusRecorder) WriteHeader(code int) {
	a.code = code
	a.ResponseWriter.WriteHeader(code)
}

// Unwrap gives http.ResponseController access to the underlying writer.
func (a *statusRecorder) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// requireAllowedHost protects an unauthenticated endpoint from DNS rebinding by checking the Host
// header.
func (h handler) requireAllowedHost(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if no := h.cfg.Access.checkHost(r); no != nil {
			httpjson.Text(w, no.code, no.text)
			return
		}
		next.ServeHTTP(w, r)
	}
}
