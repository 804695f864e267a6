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
	role       Role // zero if the caller is admitted only to certain endpoints
	signedIn   bool
	identities []tiers.Identity
}

// isOperator reports whether the caller may see paths and session IDs regardless of ACLs. The role
// Reads permits that only with a credential.
func (c caller) isOperator() bool {
	return c.role.satisfies(BacksUp) || c.role == Reads && c.signedIn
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

// IsOperator reports whether the caller may see paths and session IDs regardless of ACLs, as in the
// responses of /v1/traffic and /v1/sessions.
func IsOperator(r *http.Request) bool { return callerOf(r).isOperator() }
