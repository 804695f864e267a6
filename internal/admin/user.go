package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/tiers"
)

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

// withCaller returns a copy of r that describes c to its handler.
func withCaller(r *http.Request, c caller) *http.Request {
	return httpapi.WithCaller(r, httpapi.Caller{
		Name: c.name, Role: c.role.String(), SignedIn: c.signedIn, Operator: c.isOperator(),
		Identities: c.identities,
	})
}
