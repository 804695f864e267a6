package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/auth/localtoken"
	"github.com/strata-coord/strata/tiers"
)

// Role is a set of permissions on the admin API. Every role may view the status, and [Changes]
// includes every role. The numbers imply no order.
//
// [Reads], [BacksUp] and [Changes] are the roles of operators. Only they may view traffic, sessions
// and dumps, which name znodes regardless of ACLs.
type Role int

const (
	Reads   Role = 1 + iota // may view the status, traffic and sessions
	BacksUp                 // may also read all data, including password digests in backups
	Changes                 // may also modify data, membership, routes and rate limits
	// Registers may view the status and register service instances. The role [BacksUp] does not
	// include it.
	Registers
	// App is the role for applications that read configuration. It includes [Registers], and may
	// read the znodes and configuration values that ACLs permit. It cannot fetch backups.
	App
	// Writer is the role for applications that change data. It includes [App], and may write and
	// delete values and hold locks as ACLs permit. It cannot change releases or drains.
	Writer
)

// admitted returns the roles that may use an endpoint that requires r.
func (r Role) admitted() []Role {
	switch r {
	case Reads:
		return []Role{Reads, Registers, App, Writer, BacksUp, Changes}
	case Registers:
		return []Role{Registers, App, Writer, Changes}
	case App:
		return []Role{App, Writer, BacksUp, Changes}
	case Writer:
		return []Role{Writer, Changes}
	case BacksUp:
		return []Role{BacksUp, Changes}
	case Changes:
		return []Role{Changes}
	}
	return nil
}

// satisfies reports whether r may use an endpoint that requires need. An unknown role may use none.
func (r Role) satisfies(need Role) bool { return slices.Contains(need.admitted(), r) }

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
	case App:
		return "app"
	case Writer:
		return "write"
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
// Once a user exists, every client must authenticate, and remote clients must use TLS. Until then,
// the fields Strangers and Loopback define the access of clients without a credential.
type Access struct {
	// Users returns the current users. It is called concurrently for each request. If nil, no users
	// are defined.
	Users func() []User
	// Strangers is the role of remote clients while no users are defined. Zero denies them access.
	// Without a credential, [Reads] does not include traffic, sessions and dumps.
	Strangers Role
	// Discovery is the role that callers without credentials get on the service discovery
	// endpoints, even if users are defined. [Reads] lets them look up services, and [Registers]
	// also lets them register and deregister instances. They can never drain an instance or use
	// other endpoints. Zero grants nothing.
	Discovery Role
	// Hosts lists the Host headers that loopback requests may use, in addition to localhost and IP
	// addresses. Rejecting other names prevents DNS rebinding attacks.
	Hosts []string
	// Loopback is the access of loopback clients without a credential while no users are defined:
	//
	//   - "": the status, and the handlers that must apply ACLs: Services, Configuration, Tree,
	//     Locks, LockHolder and Shards in [Config].
	//   - "all": the role [Changes], for every user and proxy on the host.
	//   - "none", or any other value: no access.
	Loopback string
	// LocalToken, if not nil, gives the role [Changes] to the loopback clients that send it.
	LocalToken LocalToken
	// TrustedNetwork also accepts LocalToken from remote clients, even without TLS, while no users
	// are defined. Connections to a container's published port are remote.
	TrustedNetwork bool
	// Identities returns the ACL identities of an authenticated user. If nil, users have none.
	Identities func(User) []tiers.Identity
}

// LocalToken is a bearer token in a file that only root and the server's user can read. Responses
// name that file to unauthenticated clients on the server's host that could use the token. The
// methods are called concurrently.
type LocalToken interface {
	// Matches reports, in constant time, whether a client has sent this token.
	Matches(token string) bool
	// File returns the file in which the token was last stored, or "". It must not block.
	File() string
	// Store returns a file that now contains the token, for the client whose request r is refused.
	Store(r *http.Request) (file string, err error)
}

// localUser is the name of the caller who presents Access.LocalToken.
const localUser = "local-admin"

// refusal is the HTTP status and message for a request that is denied.
type refusal struct {
	code      int
	text      string
	tokenFile string // see LocalToken.Store
}

func refuse(code int, format string, args ...any) *refusal {
	return &refusal{code: code, text: fmt.Sprintf(format, args...)}
}

func (no *refusal) send(w http.ResponseWriter) {
	if no.code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="strata"`)
	}
	if no.tokenFile != "" {
		w.Header().Set(localtoken.Header, no.tokenFile)
	}
	httpjson.Text(w, no.code, no.text)
}

// currentUsers returns the users, which the caller must not modify.
func (a *Access) currentUsers() []User {
	if a.Users == nil {
		return nil
	}
	return a.Users()
}

// admit is like authorize, but also admits the callers that need no credentials.
func (a *Access) admit(r *http.Request, need privilege) (caller, *refusal) {
	who, no := a.authorize(r, need)
	if no != nil && need.role != Changes && a.admitsAnonymous(r) {
		return caller{name: "anonymous"}, nil
	}
	return who, no
}

// authorize checks that the caller has the required privilege. It may identify the caller even if
// the request is denied.
func (a *Access) authorize(r *http.Request, need privilege) (caller, *refusal) {
	users := a.currentUsers()
	token, hasToken := bearerToken(r)
	isLocalAdmin := hasToken && a.LocalToken != nil && a.LocalToken.Matches(token)
	here := isLocal(r) || isLocalAdmin && a.TrustedNetwork && len(users) == 0
	stranger := caller{name: "stranger", role: a.Strangers}

	switch {
	case len(users) > 0 && !here && r.TLS == nil:
		return caller{}, refuse(http.StatusForbidden,
			"remote clients must send credentials over TLS: use https")
	case len(users) > 0:
	case !here && need.admits(stranger):
		return stranger, nil
	case !here && a.offersLocalToken(r):
		return caller{}, a.unauthenticated(r)
	case !here && a.TrustedNetwork && a.LocalToken != nil:
		return caller{}, refuse(http.StatusForbidden, "remote access to this endpoint requires TLS and admin users, or this server's local admin token: run the command on the server's host, or pass the output of \"strata token DATA-DIR\" in STRATA_ADMIN_TOKEN, with --admin http://HOST:PORT")
	case !here:
		return caller{}, refuse(http.StatusForbidden, "remote access to this endpoint requires TLS and admin users: connect over loopback on the server's host (--admin-listen must include loopback), or start the server with --admin-users, --admin-tls-cert and --admin-tls-key")
	case a.Loopback == "all":
		return caller{name: "local", role: Changes}, a.checkHost(r)
	case a.Loopback == "" && need.local && !hasToken:
		return caller{name: "local"}, a.checkHost(r)
	}

	u, found := identify(r, users)
	if here && isLocalAdmin {
		u, found = User{Name: localUser, Role: Changes}, true
	}
	if !found {
		return caller{}, a.unauthenticated(r)
	}
	c := caller{name: u.Name, role: u.Role, signedIn: true}
	if !need.admits(c) {
		return c, refuse(http.StatusForbidden,
			"permission denied: user %s has role %q, but this request requires role %s",
			u.Name, u.Role, need.requirement())
	}
	if a.Identities != nil {
		c.identities = a.Identities(u)
	}
	return c, nil
}

// unauthenticated returns the refusal for a request that matches no user.
func (a *Access) unauthenticated(r *http.Request) *refusal {
	text := "authentication required: send a bearer token or a client certificate"
	if r.Header.Get("Authorization") != "" {
		text = "authentication failed: no user has this token"
	} else if c := certificate(r); c != nil {
		text = fmt.Sprintf("authentication failed: no user has the certificate %q", subject(c))
	}
	if !a.offersLocalToken(r) {
		return refuse(http.StatusUnauthorized, "%s", text)
	}
	file, err := a.LocalToken.Store(r)
	if err != nil {
		return refuse(http.StatusUnauthorized, "%s; the server failed to store its local token: %v", text, err)
	}
	text += "; the server's user and root can read a token from " + file
	return &refusal{code: http.StatusUnauthorized, text: text, tokenFile: file}
}

// nameTokenFile names the file of the local token in the response to a caller who could use it.
func (a *Access) nameTokenFile(w http.ResponseWriter, r *http.Request, who caller) {
	if !who.signedIn && a.offersLocalToken(r) {
		if file := a.LocalToken.File(); file != "" {
			w.Header().Set(localtoken.Header, file)
		}
	}
}

// offersLocalToken reports whether the response to r may name the file of the local token.
func (a *Access) offersLocalToken(r *http.Request) bool {
	if a.LocalToken == nil {
		return false
	}
	if isLocal(r) {
		return a.checkHost(r) == nil
	}
	return a.TrustedNetwork && isFromOwnAddress(r) && len(a.currentUsers()) == 0
}

// admitsAnonymous reports whether Access.Discovery allows a request without credentials.
func (a *Access) admitsAnonymous(r *http.Request) bool {
	if r.Header.Get("Authorization") != "" || a.checkHost(r) != nil {
		return false
	}
	// Matching on the escaped path is safe: http.ServeMux has already cleaned it, and does not
	// treat an escaped slash as a separator.
	path := r.URL.EscapedPath()
	rest, isService := strings.CutPrefix(path, "/v1/services/")
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return a.Discovery.satisfies(Reads) && (isService || path == "/v1/services" ||
			path == "/v1/http_sd" || path == "/v1/openapi.yaml")
	case http.MethodPut, http.MethodDelete:
		service, id, _ := strings.Cut(rest, "/")
		return a.Discovery.satisfies(Registers) && isService && service != "" && id != "" &&
			!strings.Contains(id, "/")
	}
	return false
}

// checkBrowser rejects the requests that a page of another site makes a browser send. Plain links
// to read-only endpoints are allowed, because the linking page cannot read the response.
func (a *Access) checkBrowser(r *http.Request, need privilege) *refusal {
	switch {
	case need == viewConsole:
		return a.checkHost(r) // authorize does this for the other callers without a credential
	case need.open, need.role == Reads && r.Header.Get("Origin") == "":
		return nil
	}
	asPost := *r
	asPost.Method = http.MethodPost // some ZooKeeper commands modify state on GET
	if new(http.CrossOriginProtection).Check(&asPost) != nil {
		return refuse(http.StatusForbidden,
			"cross-origin request rejected: it was sent by a page of another site")
	}
	return nil
}

// checkHost rejects loopback requests whose Host header is not an allowed name for this server.
func (a *Access) checkHost(r *http.Request) *refusal {
	if !isLocal(r) {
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

// identify returns the user whose token or certificate the request presents.
func identify(r *http.Request, users []User) (u User, found bool) {
	if token, ok := bearerToken(r); ok {
		// Compare fixed-size digests with every user, so that timing reveals nothing about tokens.
		given := sha256.Sum256([]byte(token))
		for i := range users {
			own := sha256.Sum256([]byte(users[i].Token))
			if subtle.ConstantTimeCompare(given[:], own[:]) == 1 && users[i].Token != "" {
				u, found = users[i], true
			}
		}
		return u, found
	}
	if c := certificate(r); c != nil {
		name := subject(c)
		i := slices.IndexFunc(users, func(u User) bool { return u.Subject == name })
		if i >= 0 && name != "" {
			return users[i], true
		}
	}
	return User{}, false
}

// bearerToken returns the token in the request's Authorization header.
func bearerToken(r *http.Request) (token string, ok bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// certificate returns the request's verified client certificate, or nil if there is none.
func certificate(r *http.Request) *x509.Certificate {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return nil
	}
	return r.TLS.VerifiedChains[0][0]
}

// subject returns the certificate's subject as ACLs name it, or "" if it is malformed.
func subject(c *x509.Certificate) string {
	id, _ := identity.Certificate(c)
	return id.ID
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

// isFromOwnAddress reports whether a request comes from the IP address at which it arrived, as when
// a client on the server's host connects to one of its non-loopback addresses.
func isFromOwnAddress(r *http.Request) bool {
	here, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	return ok && err == nil && here.IP.Equal(net.ParseIP(host))
}
