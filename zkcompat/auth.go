package zkcompat

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxIdentities is the maximum number of credentials per connection.
	maxIdentities = 256
	// maxTag is the maximum length of a client's tag in bytes.
	maxTag = 256
)

// allowsInACL reports whether this server accepts ACL entries with the given scheme. The tiers
// perform all other ACL validation.
func (c *Config) allowsInACL(scheme string) bool {
	return c.supportsScheme(scheme) || scheme == "x509" && c.AllowX509ACLs
}

// supportsScheme returns false for an optional authentication scheme that is not configured, and
// true for any other scheme.
func (c *Config) supportsScheme(scheme string) bool {
	switch scheme {
	case "sasl":
		return c.SASL != nil
	case "x509":
		return c.TLS.verifies()
	}
	return true
}

// checkEnforced validates Config.EnforceAuth.
func (c *Config) checkEnforced() error {
	for _, scheme := range c.EnforceAuth {
		switch {
		case scheme != "digest" && scheme != "sasl" && scheme != "x509":
			return fmt.Errorf("zkcompat: cannot enforce unknown authentication scheme %q: want digest, sasl or x509", scheme)
		case !c.supportsScheme(scheme):
			return fmt.Errorf("zkcompat: authentication scheme %s is enforced but not configured",
				scheme)
		}
	}
	return nil
}

// satisfiesEnforceAuth reports whether a client with the given credentials meets the requirement of
// Config.EnforceAuth.
func (c *Config) satisfiesEnforceAuth(caller []tiers.Identity) bool {
	return len(c.EnforceAuth) == 0 ||
		slices.ContainsFunc(caller,
			func(id tiers.Identity) bool { return slices.Contains(c.EnforceAuth, id.Scheme) })
}

// superUsers returns the identities that bypass ACLs on this server.
func (c *Config) superUsers() identity.SuperUsers {
	all := append(slices.Clip(c.SuperUsers),
		tiers.Identity{Scheme: identity.Digest, ID: c.SuperDigest})
	if c.SASL != nil {
		all = append(all, identity.Principal(c.SASL.SuperUser))
	}
	if c.TLS != nil {
		all = append(all, identity.Subject(c.TLS.SuperUser))
	}
	return all
}

// authenticate adds the ACL identities of a verified credential to the connection. It returns false
// if the connection has too many.
func (c *conn) authenticate(proved tiers.Identity) bool {
	for _, id := range c.srv.cfg.superUsers().Resolve(proved) {
		if !c.out.identify(id) {
			return false
		}
	}
	return true
}

// login handles a connection's authentication requests. The resulting identities are stored in
// output.caller.
type login struct {
	state *loginState // nil until needed, to keep idle connections small
}

type loginState struct {
	exchange SASLExchange // nil until the client's first SASL token
	logouts  []func()     // called when the connection has closed
}

// addDigest adds the identity of a "USER:PASSWORD" credential to the connection.
func (l *login) addDigest(c *conn, credential string) bool {
	host, who := &c.srv.host, c.srv.cfg.digest.Login(credential)
	if host.Login != nil && !slices.Contains(c.out.caller, who) {
		l.state = cmp.Or(l.state, new(loginState))
		l.state.logouts = append(l.state.logouts, host.Login(who, identity.Password(credential)))
	}
	return c.authenticate(who)
}

// logout ends the logins of a closed connection.
func (l *login) logout() {
	if l.state != nil {
		for _, logout := range l.state.logouts {
			logout()
		}
	}
}

// auth handles an addauth request, which adds a credential for the connection's later requests.
func (l *login) auth(s *slot, d *jute.Decoder) error {
	c := s.conn
	var q jute.AuthRequest
	if err := q.Decode(d); err != nil {
		return malformedAuthError(err)
	}
	ok := false
	switch q.Scheme {
	case "digest":
		ok = q.Auth != nil && l.addDigest(c, string(q.Auth))
	case "tag": // a label that the client chooses; it grants no permissions
		if tag := string(q.Auth); tag != "" && len(tag) <= maxTag && utf8.ValidString(tag) {
			ok = c.out.identify(tiers.Tag(tag))
		}
	case "ip": // every connection already has its IP address as an identity
		ok = true
	case "x509": // the TLS handshake has added the certificate's subject, if any
		ok = slices.ContainsFunc(c.out.caller,
			func(id tiers.Identity) bool { return id.Scheme == "x509" })
	}
	if !ok {
		return l.refuse(s, jute.CodeAuthFailed, q.Scheme, "unsupported scheme or invalid credential: use digest, ip or tag, or x509 with a client certificate")
	}
	c.reportLogin()
	s.zxid = zxidNone
	if q.Scheme == "digest" {
		return confirmDigest(c, s)
	}
	return c.reply(s, jute.CodeOK)
}

// sasl handles a SASL token. The connection's first token selects the mechanism.
func (l *login) sasl(s *slot, d *jute.Decoder) error {
	c := s.conn
	token := d.Buffer()
	switch {
	case d.Err() != nil:
		return malformedAuthError(d.Err())
	case token == nil:
		return malformedAuthError(jute.ErrNull)
	}
	failed := jute.CodeAuthFailed
	if slices.Contains(c.srv.cfg.EnforceAuth, "sasl") {
		failed = jute.CodeRequireAuth
	}
	if c.srv.cfg.SASL == nil {
		return l.refuse(s, failed, "sasl", "SASL is not configured on this server")
	}
	l.state = cmp.Or(l.state, new(loginState))
	reply, user, err := l.state.stepSASL(c.srv, token)
	if err != nil {
		return l.refuse(s, failed, "sasl", err.Error())
	}
	if user != "" && !c.authenticate(identity.Principal(user)) {
		return l.refuse(s, failed, "sasl", "the connection has too many credentials")
	}
	if digest, ok := l.state.exchange.(*digestExchange); ok && user != "" {
		c.srv.saslLogins.add(c, digest.credential)
		l.state.logouts = append(l.state.logouts, func() { c.srv.saslLogins.remove(c) })
	}
	c.reportLogin()
	s.zxid = zxidNone
	s.appendBody = func(b []byte) []byte { return jute.AppendBuffer(b, reply) }
	return c.reply(s, jute.CodeOK)
}

// stepSASL passes a token to the connection's exchange, which it begins if necessary.
func (l *loginState) stepSASL(srv *Server, token []byte) (reply []byte, user string, err error) {
	defer srv.saslGuard.Recover(&err)
	if l.exchange == nil {
		if l.exchange = srv.cfg.SASL.begin(token); l.exchange == nil {
			return nil, "", errors.New("the client did not send a Kerberos ticket, and DIGEST-MD5 is not configured on this server")
		}
	}
	return l.exchange.Step(token)
}

// malformedAuthError returns the error that closes a connection after an undecodable authentication
// request. As in ZooKeeper, that request gets no reply.
func malformedAuthError(err error) error {
	return fmt.Errorf("%w: malformed authentication request: %w", errGracefulClose, err)
}

// refuseUnauthenticated rejects a request from a client that has not authenticated as
// Config.EnforceAuth requires, and closes the connection.
func (l *login) refuseUnauthenticated(s *slot) error {
	return l.refuse(s, jute.CodeRequireAuth, "", "the client must authenticate before its first request, with one of these schemes: "+strings.Join(s.conn.srv.cfg.EnforceAuth, ", "))
}

// refuse logs an authentication failure, replies with code, and closes the connection.
func (l *login) refuse(s *slot, code jute.Code, scheme, cause string) error {
	c := s.conn
	c.srv.totals.authFailures.Add(1)
	if len(scheme) > 32 {
		scheme = scheme[:32]
	}
	if c.srv.logLimiter.allow("auth", scheme+" "+c.remote.String()) {
		c.srv.cfg.Logger.Warn("audit: authentication failed",
			"scheme", scheme, "why", cause, "client", c.logName(), "session", c.session().String())
	}
	s.zxid = zxidNone
	if err := c.reply(s, code); err != nil {
		return err
	}
	return errGracefulClose
}

// CheckSuperDigest returns an error if s is not a valid [Config.SuperDigest].
func CheckSuperDigest(s string) error {
	if identity.HashSize(s) == 0 {
		return fmt.Errorf("%q: want USER:BASE64, where BASE64 encodes the hash of \"USER:PASSWORD\"; for SHA-1, generate it with: printf USER:PASSWORD | openssl sha1 -binary | base64",
			s)
	}
	return nil
}
