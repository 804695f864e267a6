package admin

import (
	"context"
	"net/http"

	"github.com/strata-coord/strata/tiers"
)

type callerKey struct{}

// caller describes the client of an authorized request.
type caller struct {
	name       string
	role       Role
	signedIn   bool
	identities []tiers.Identity
}

func callerOf(r *http.Request) caller {
	c, _ := r.Context().Value(callerKey{}).(caller)
	return c
}

func withCaller(r *http.Request, c caller) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, c))
}

// UserOf returns the name of the caller of a request that was passed to one of the handlers in
// [Config]. It returns "" if the caller is unknown.
func UserOf(r *http.Request) string { return callerOf(r).name }

// SignedIn reports whether the caller authenticated with a token or a certificate, as opposed to
// being admitted without credentials.
func SignedIn(r *http.Request) bool { return callerOf(r).signedIn }

// IdentitiesOf returns the ACL identities that Access.Identities has assigned to the caller. The
// result is empty for a caller without credentials, and must not be modified.
func IdentitiesOf(r *http.Request) []tiers.Identity { return callerOf(r).identities }
