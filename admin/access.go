package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
)

// Role is a set of permissions on the admin API. Roles are nested: [Changes] includes [BacksUp],
// which includes [Reads].
type Role int

const (
	Reads   Role = 1 + iota // may view the status of the member and its cluster
	BacksUp                 // may also read all data, including password digests in backups
	Changes                 // may also modify data, membership, routes and rate limits
	// Registers is the role for applications. It may view the status, like [Reads], and register
	// service instances. The role [Changes] includes it, but [BacksUp] does not.
	Registers
)

// includes reports whether role r grants everything that role need grants.
func (r Role) includes(need Role) bool {
	switch {
	case r == Registers:
		return need == Reads || need == Registers
	case need == Registers:
		return r == Changes
	}
	return need <= r
}

func (r Role) String() string {
	switch r {
	case Reads:
		return "read"
	case BacksUp:
		return "backup"
	case Changes:
		return "change"
	case Registers:
		return "register"
	}
	return "none"
}

// User is an admin API user, who authenticates with a bearer token or a client certificate.
type User struct {
	Name string
	Role Role
	// Token is the secret that the user sends as "Authorization: Bearer TOKEN". If empty, the user
	// cannot authenticate with a token.
	Token string
	// Subject is the subject of the user's client certificate, in RFC 2253 form. Only certificates
	// that the HTTP server has verified are accepted. If empty, the user cannot authenticate with a
	// certificate.
	Subject string
}

// Access is the authorization policy of the admin API. /healthz, /readyz and /metrics never require
// authorization.
//
// While no users are defined, loopback clients have full access and remote clients have the role in
// the Strangers field. Once a user exists, every client must authenticate, and remote clients must
// use TLS.
type Access struct {
	// Users returns the current users. It is called concurrently for each request. If nil, no users
	// are defined.
	Users func() []User
	// Strangers is the role of remote clients while no users are defined. Zero denies them access.
	Strangers Role
	// Discovery is the role that callers without credentials get on the service discovery
	// endpoints, even if users are defined. [Reads] lets them look up services, and [Registers]
	// also lets them register and deregister instances. They can never drain an instance or use
	// other endpoints. Zero grants nothing.
	Discovery Role
	// Hosts lists the Host headers that loopback requests may use, in addition to localhost and IP
	// addresses. Rejecting other names prevents DNS rebinding attacks.
	Hosts []string
}

// refusal is the HTTP status and message for a request that is denied.
type refusal struct {
	code int
	text string
}

func refuse(code int, format string, args ...any) *refusal {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// authorize checks that the caller has the required role. It returns the caller's name and whether
// the caller authenticated as a user. Both may be set even if the request is denied.
func (a *Access) authorize(r *http.Request, need Role) (name string, signedIn bool, no *refusal) {
	if a == nil {
		return "anybody", false, nil
	}
	var users []User
	if a.Users != nil {
		users = a.Users()
	}
	here := isLocal(r)
	switch {
	case len(users) == 0 && here:
		return "local", false, a.checkHost(r)
	case len(users) == 0 && a.Strangers.includes(need):
		return "stranger", false, nil
	case len(users) == 0:
		return "", false, refuse(http.StatusForbidden, "remote access to this endpoint requires "+
			"TLS and admin users: connect over loopback on the server's host "+
			"(--admin-listen must include loopback), or start the server with "+
			"--admin-users, --admin-tls-cert and --admin-tls-key")
	case r.TLS == nil && !here:
		return "", false, refuse(http.StatusForbidden,
			"remote clients must send credentials over TLS: use https")
	}
	u := identify(r, users)
	switch {
	case u != nil && !u.Role.includes(need):
		return u.Name, true, refuse(http.StatusForbidden,
			"permission denied: user %s has role %q, but this request requires role %q",
			u.Name, u.Role, need)
	case u != nil:
		return u.Name, true, nil
	case r.Header.Get("Authorization") != "":
		return "", false, refuse(http.StatusUnauthorized,
			"authentication failed: no user has this token")
	case certificate(r) != nil:
		return "", false, refuse(http.StatusUnauthorized,
			"authentication failed: no user has the certificate %q",
			subject(certificate(r)))
	}
	return "", false, refuse(http.StatusUnauthorized,
		"authentication required: send a bearer token or a client certificate")
}

// admitsAnonymous reports whether Access.Discovery allows a request without credentials.
func (a *Access) admitsAnonymous(r *http.Request) bool {
	if a == nil || r.Header.Get("Authorization") != "" || a.checkHost(r) != nil {
		return false
	}
	// Matching on the escaped path is safe: http.ServeMux has already cleaned it, and does not
	// treat an escaped slash as a separator.
	path := r.URL.EscapedPath()
	rest, isService := strings.CutPrefix(path, "/v1/services/")
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return a.Discovery.includes(Reads) && (isService || path == "/v1/services" ||
			path == "/v1/http_sd" || path == "/v1/openapi.yaml")
	case http.MethodPut, http.MethodDelete:
		service, id, _ := strings.Cut(rest, "/")
		return a.Discovery.includes(Registers) && isService && service != "" && id != "" &&
			!strings.Contains(id, "/")
	}
	return false
}

// checkHost rejects loopback requests whose Host header is not an allowed name for this server.
func (a *Access) checkHost(r *http.Request) *refusal {
	if a == nil || !isLocal(r) {
		return nil
	}
	host := r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	known := host == "" || host == "localhost" || strings.HasSuffix(host, ".localhost") ||
		net.ParseIP(host) != nil ||
		slices.ContainsFunc(a.Hosts, func(h string) bool { return strings.EqualFold(h, host) })
	if known {
		return nil
	}
	return refuse(http.StatusForbidden,
		"Host header %q is not allowed: use localhost, or start the server with --admin-hosts %s",
		host, host)
}

// identify returns the user whose token or certificate the request presents, or nil if none
// matches.
func identify(r *http.Request, users []User) (found *User) {
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"),
		" "); strings.EqualFold(scheme, "Bearer") {
		// Compare fixed-size digests with every user, so that timing reveals nothing about tokens.
		given := sha256.Sum256([]byte(strings.TrimSpace(token)))
		for i := range users {
			own := sha256.Sum256([]byte(users[i].Token))
			if subtle.ConstantTimeCompare(given[:], own[:]) == 1 && users[i].Token != "" {
				found = &users[i]
			}
		}
		return found
	}
	if c := certificate(r); c != nil {
		name := subject(c)
		for i := range users {
			if users[i].Subject != "" && users[i].Subject == name {
				return &users[i]
			}
		}
	}
	return nil
}

// certificate returns the request's verified client certificate, or nil if there is none.
func certificate(r *http.Request) *x509.Certificate {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return nil
	}
	return r.TLS.VerifiedChains[0][0]
}

// subject returns the certificate's subject in RFC 2253 form, preserving its attribute order.
func subject(c *x509.Certificate) string {
	var parts pkix.RDNSequence
	if _, err := asn1.Unmarshal(c.RawSubject, &parts); err != nil {
		return c.Subject.String()
	}
	return parts.String()
}

// isLocal reports whether a request arrived over loopback or a Unix socket.
func isLocal(r *http.Request) bool {
	switch here := r.Context().Value(http.LocalAddrContextKey).(type) {
	case *net.UnixAddr:
		return true
	case *net.TCPAddr:
		host, _, err := net.SplitHostPort(r.RemoteAddr)
		return err == nil && here.IP.IsLoopback() && net.ParseIP(host).IsLoopback()
	}
	return false
}
