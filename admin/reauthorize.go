package admin

import (
	"errors"
	"maps"
	"net/http"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

var errRevoked = errors.New("the caller's permissions were revoked during the request")

// serveLongPoll calls next, and authorizes the request again when the response starts. Otherwise a
// user who is removed or demoted during the wait would receive data that was written afterward. If
// serveLongPoll returns a refusal, it has sent nothing.
func (h handler) serveLongPoll(
	role Role, next http.HandlerFunc, w http.ResponseWriter, r *http.Request,
) *refusal {
	gated := &gatedWriter{ResponseWriter: w, authorize: func() *refusal {
		now, no := h.admit(r, role)
		lost := func(id tiers.Identity) bool { return !slices.Contains(now.identities, id) }
		if no == nil && slices.ContainsFunc(IdentitiesOf(r), lost) {
			return refuse(http.StatusForbidden,
				"the permissions of user %s have changed during the long poll: repeat the request", now.name)
		}
		return no
	}}
	header := w.Header().Clone()
	next(gated, r)

	if gated.refused != nil { // drop the headers of the discarded response
		clear(w.Header())
		maps.Copy(w.Header(), header)
	}
	return gated.refused
}

// gatedWriter passes a response on only if authorize permits that at its start.
type gatedWriter struct {
	http.ResponseWriter
	authorize func() *refusal // nil once it has been called
	refused   *refusal
}

func (g *gatedWriter) permitted() bool {
	if g.authorize != nil {
		g.refused = g.authorize()
		g.authorize = nil
	}
	return g.refused == nil
}

func (g *gatedWriter) WriteHeader(code int) {
	if g.permitted() {
		g.ResponseWriter.WriteHeader(code)
	}
}

func (g *gatedWriter) Write(b []byte) (int, error) {
	if !g.permitted() {
		return 0, errRevoked
	}
	return g.ResponseWriter.Write(b)
}

// Unwrap gives http.ResponseController access to the underlying writer. After a refusal it returns
// nil, so that the handler cannot flush or abort the response.
func (g *gatedWriter) Unwrap() http.ResponseWriter {
	if g.refused != nil {
		return nil
	}
	return g.ResponseWriter
}
