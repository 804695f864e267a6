package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/netip"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// tagHeader is the HTTP header in which a client names its application for traffic reports.
const tagHeader = "Strata-Tag"

// lookHeader is the HTTP header that marks read requests from the web console, which are left out
// of traffic statistics.
const lookHeader = "Strata-Look"

// Caller describes the client of an authorized request. The zero value has no permissions.
type Caller struct {
	Name, Role string
	// SignedIn is set if the caller has authenticated with a token or a certificate, as opposed to
	// being admitted without credentials.
	SignedIn bool
	// Operator is set if the caller may see paths and session IDs regardless of ACLs.
	Operator bool
	// Identities are the caller's ACL identities, which must not be modified.
	Identities []tiers.Identity
}

type callerKey struct{}

// WithCaller returns a copy of r for which [CallerOf] returns c.
func WithCaller(r *http.Request, c Caller) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, c))
}

// CallerOf returns the client that sent r.
func CallerOf(r *http.Request) Caller {
	c, _ := r.Context().Value(callerKey{}).(Caller)
	return c
}

func identitiesOf(r *http.Request) []tiers.Identity { return CallerOf(r).Identities }

// withTrafficCaller adds the client's address and identity to the context of r; see
// traffic.CallerOf. Traffic statistics omit the cluster requests made with that context, because
// they count the HTTP request itself.
func withTrafficCaller(r *http.Request) *http.Request {
	from := traffic.Caller{Tag: r.Header.Get(tagHeader), Untold: true}
	from.Client, _ = netip.ParseAddrPort(r.RemoteAddr) // zero if unknown
	if c := CallerOf(r); c.SignedIn {
		from.Identities = append(from.Identities, "user:"+c.Name)
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 { // as for ZooKeeper clients
		if id, err := identity.Certificate(r.TLS.VerifiedChains[0][0]); err == nil {
			from.Identities = append(from.Identities, id.Scheme+":"+id.ID)
		}
	}
	return r.WithContext(traffic.WithCaller(r.Context(), from))
}

// asCaller returns a view of t with the ACL identities of the client that sent r.
func asCaller(r *http.Request, t tiers.Provider) tiers.Provider {
	ids := identitiesOf(r)
	if len(ids) == 0 {
		return t
	}
	return apptier.As(t, ids...)
}

// permissionKey returns a name that is equal for callers with the same ACL permissions, and safe in
// a file name. It is empty for callers without identities.
func permissionKey(ids []tiers.Identity) string {
	switch {
	case len(ids) == 0:
		return ""
	case tiers.IsSuper(ids):
		return "super"
	}
	h := sha256.New()
	for _, id := range ids {
		fmt.Fprintf(h, "%q%q", id.Scheme, id.ID)
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// authorOf returns the identity that the version history shows as the author of a change made by r.
func authorOf(r *http.Request) tiers.Identity {
	name := CallerOf(r).Name
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		name += "@" + host
	}
	return tiers.Tag(name)
}
