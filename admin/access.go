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

// Role is what a user may do. Each of the first three includes those before it.
type Role int

const (
	Reads   Role = 1 + iota // looks at the member and its cluster
	BacksUp                 // fetches backups: all data, and the digests of passwords
	Changes                 // restores, changes the members, seals writes
	// Registers is for programs: it reads, and registers instances of services. Changes includes
	// it, and BacksUp does not.
	Registers
)

// may tells whether r includes need.
func (r Role) may(need Role) bool {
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

// User is somebody who has a token, a certificate, or both.
type User struct {
	Name string
	Role Role
	// Token comes in the header "Authorization: Bearer TOKEN". Empty: the user has none.
	Token string
	// Subject is that of the user's certificate, in RFC 2253 form. Certificates count as far as the
	// server's TLS has verified them. Empty: the user has none.
	Subject string
}

// Access decides who may ask for what. /healthz, /readyz and /metrics are open to everybody.
//
// While there are no users, callers over loopback may do everything, and other machines what
// Strangers says. As soon as there are some, everybody must be one of them; credentials of other
// machines count over TLS only.
type Access struct {
	// Users is called at each request, concurrently. Nil: there are none.
	Users func() []User
	// Strangers is what other machines may do while there are no users; 0: nothing.
	Strangers Role
	// Discovery is the role of callers without credentials on the service discovery paths, whether
	// or not there are users: Reads to look up services, or Registers to also register and
	// deregister instances. It grants nothing on other paths, and no drains. 0 disables it.
	Discovery Role
	// Hosts are the names that a request over loopback may have in its header Host, besides
	// localhost and addresses. A web page whose name was made to point to this machine has its own.
	Hosts []string
}

// refusal is the answer to a caller that lacks the right.
type refusal struct {
	code int
	text string
}

func refuse(code int, format string, args ...any) *refusal {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// admit returns the caller's name, and whether that is one of the users. It may be known although
// the request is refused.
func (a *Access) admit(r *http.Request, need Role) (name string, signedIn bool, no *refusal) {
	if a == nil {
		return "anybody", false, nil
	}
	var users []User
	if a.Users != nil {
		users = a.Users()
	}
	here := local(r)
	switch {
	case len(users) == 0 && here:
		return "local", false, a.checkHost(r)
	case len(users) == 0 && a.Strangers.may(need):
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
	case u != nil && !u.Role.may(need):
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
	// The mux has cleaned the path, and keeps escaped slashes within their segment.
	path := r.URL.EscapedPath()
	rest, isService := strings.CutPrefix(path, "/v1/services/")
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return a.Discovery.may(Reads) && (isService || path == "/v1/services" ||
			path == "/v1/http_sd" || path == "/v1/openapi.yaml")
	case http.MethodPut, http.MethodDelete:
		service, id, _ := strings.Cut(rest, "/")
		return a.Discovery.may(Registers) && isService && service != "" && id != "" &&
			!strings.Contains(id, "/")
	}
	return false
}

// checkHost refuses requests over loopback that name a foreign host.
func (a *Access) checkHost(r *http.Request) *refusal {
	if a == nil || !local(r) {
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

// identify finds the user whose token or certificate a request has; nil: nobody's.
func identify(r *http.Request, users []User) (found *User) {
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"),
		" "); strings.EqualFold(scheme, "Bearer") {
		// All are compared, and by their digests, so that the time tells nothing.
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

// certificate is the client's, if TLS has verified it.
func certificate(r *http.Request) *x509.Certificate {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return nil
	}
	return r.TLS.VerifiedChains[0][0]
}

// subject is a certificate's, in RFC 2253 form, with its parts in the certificate's own order.
func subject(c *x509.Certificate) string {
	var parts pkix.RDNSequence
	if _, err := asn1.Unmarshal(c.RawSubject, &parts); err != nil {
		return c.Subject.String()
	}
	return parts.String()
}

// local tells whether a request came over loopback, or by a socket of this machine.
func local(r *http.Request) bool {
	switch here := r.Context().Value(http.LocalAddrContextKey).(type) {
	case *net.UnixAddr:
		return true
	case *net.TCPAddr:
		host, _, err := net.SplitHostPort(r.RemoteAddr)
		return err == nil && here.IP.IsLoopback() && net.ParseIP(host).IsLoopback()
	}
	return false
}
