package zkcompat

import (
	"crypto/sha1" // the digest scheme is defined by it
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/digestmd5"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// SASL configures authentication by DIGEST-MD5. It gives clients an identity in the ACL scheme
// sasl.
type SASL struct {
	// Users returns a user's password. Many connections call it at once, once for each
	// authentication.
	Users func(user string) (password string, ok bool)
	// SuperUser passes every ACL check; empty: no such user. As in ZooKeeper, the user "super" also
	// passes as every id of this scheme.
	SuperUser string
}

const (
	// maxIdentities bounds the credentials of a connection.
	maxIdentities = 256
	// maxTag bounds a client's tag, in bytes.
	maxTag = 256
)

// allowsInACL reports whether ACLs may name the scheme. Tiers check everything else about it.
func (c *Config) allowsInACL(scheme string) bool {
	return c.offers(scheme) || scheme == "x509" && c.AllowX509ACLs
}

// offers returns false for the optional authentication schemes that are not configured.
func (c *Config) offers(scheme string) bool {
	switch scheme {
	case "sasl":
		return c.SASL != nil
	case "x509":
		return c.TLS.verifies()
	}
	return true
}

// checkEnforced returns what is wrong with EnforceAuth.
func (c *Config) checkEnforced() error {
	for _, scheme := range c.EnforceAuth {
		switch {
		case scheme != "digest" && scheme != "sasl" && scheme != "x509":
			return fmt.Errorf("zkcompat: clients can't be made to authenticate by %q: there are "+
				"digest, sasl and x509", scheme)
		case !c.offers(scheme):
			return fmt.Errorf("zkcompat: clients have to authenticate by %s, which is not offered",
				scheme)
		}
	}
	return nil
}

// known reports whether a client with these credentials has authenticated as EnforceAuth wants.
func (c *Config) known(caller []tiers.Identity) bool {
	return len(c.EnforceAuth) == 0 ||
		slices.ContainsFunc(caller,
			func(id tiers.Identity) bool { return slices.Contains(c.EnforceAuth, id.Scheme) })
}

// login handles the requests by which a client authenticates. What it has proved is in the output.
type login struct {
	exchange *digestmd5.Exchange // of SASL; nil before the first token
}

// auth adds a credential for later requests.
func (l *login) auth(s *slot, d *jute.Decoder) error {
	c := s.conn
	var q jute.AuthRequest
	if err := q.Decode(d); err != nil {
		return garbledAuth(err)
	}
	ok := false
	switch q.Scheme {
	case "digest":
		if ok = q.Auth != nil; ok {
			id := digestOf(q.Auth)
			ok = c.out.identify(id)
			if super := c.srv.cfg.SuperDigest; super != "" && id.ID == super {
				ok = c.out.identify(tiers.Identity{Scheme: "super"}) && ok
			}
		}
	case "tag": // what the client says of itself: it gives no rights
		if tag := string(q.Auth); tag != "" && len(tag) <= maxTag && utf8.ValidString(tag) {
			ok = c.out.identify(tiers.Tag(tag))
		}
	case "ip": // the address is an identity already
		ok = true
	case "x509": // so is the certificate's subject, if there is one
		ok = slices.ContainsFunc(c.out.caller,
			func(id tiers.Identity) bool { return id.Scheme == "x509" })
	}
	if !ok {
		return l.refuse(s, jute.CodeAuthFailed, q.Scheme, "no such scheme here, or nothing "+
			"in it: digest, ip and tag are served, and x509 for clients with a certificate")
	}
	s.zxid = zxidNone
	if q.Scheme == "digest" {
		return confirmDigest(c, s)
	}
	return c.reply(s, jute.CodeOK)
}

// sasl handles a DIGEST-MD5 token. The first token of a connection, whatever its content, asks for
// a challenge; the second answers it.
func (l *login) sasl(s *slot, d *jute.Decoder) error {
	c := s.conn
	token := d.Buffer()
	switch {
	case d.Err() != nil:
		return garbledAuth(d.Err())
	case token == nil:
		return garbledAuth(jute.ErrNull)
	}
	cfg := c.srv.cfg.SASL
	failed := jute.CodeAuthFailed
	if slices.Contains(c.srv.cfg.EnforceAuth, "sasl") {
		failed = jute.CodeRequireAuth
	}
	if cfg == nil {
		return l.refuse(s, failed, "sasl", "SASL is not configured here")
	}
	if l.exchange == nil {
		l.exchange = digestmd5.Begin(cfg.Users)
		s.token = l.exchange.Challenge()
	} else {
		answer, user, err := l.exchange.Answer(token)
		if err != nil {
			return l.refuse(s, failed, "sasl", err.Error())
		}
		ok := c.out.identify(tiers.Identity{Scheme: "sasl", ID: user})
		if cfg.SuperUser != "" && user == cfg.SuperUser {
			ok = c.out.identify(tiers.Identity{Scheme: "super"}) && ok
		}
		if !ok {
			return l.refuse(s, failed, "sasl", "the connection has too many credentials")
		}
		s.token = answer
	}
	s.zxid = zxidNone
	return c.reply(s, jute.CodeOK)
}

// garbledAuth ends the connection after a credential that can't be decoded. As in ZooKeeper, that
// request gets no answer.
func garbledAuth(err error) error {
	return fmt.Errorf("%w: a garbled credential: %w", errOrderly, err)
}

// refuseUnknown answers a request of a client that must authenticate first, and ends the
// connection.
func (l *login) refuseUnknown(s *slot) error {
	return l.refuse(s, jute.CodeRequireAuth, "", "the client has to authenticate before its "+
		"first request, by one of these schemes: "+strings.Join(s.conn.srv.cfg.EnforceAuth, ", "))
}

// refuse answers a failed or missing authentication, and ends the connection.
func (l *login) refuse(s *slot, code jute.Code, scheme, why string) error {
	c := s.conn
	c.srv.totals.authFailures.Add(1)
	if len(scheme) > 32 {
		scheme = scheme[:32]
	}
	if c.srv.notes.due("auth", scheme+" "+c.remote.String()) {
		c.srv.cfg.Logger.Warn("audit: authentication failed",
			"scheme", scheme, "why", why, "client", c.who(), "session", c.session().String())
	}
	s.zxid = zxidNone
	if err := c.reply(s, code); err != nil {
		return err
	}
	return errOrderly
}

// CheckSuperDigest returns what is wrong with a [Config.SuperDigest].
func CheckSuperDigest(s string) error {
	sum, ok := strings.CutPrefix(s, "super:")
	if b, err := base64.StdEncoding.DecodeString(sum); !ok || err != nil || len(b) != sha1.Size {
		return fmt.Errorf("%q: want super:BASE64, where BASE64 is of the SHA-1 of "+
			"\"super:PASSWORD\"; printf super:PASSWORD | openssl sha1 -binary | base64 makes it", s)
	}
	return nil
}

// digestOf returns the identity that "user:password" proves in the scheme digest.
func digestOf(credential []byte) tiers.Identity {
	user, _, _ := strings.Cut(string(credential), ":")
	sum := sha1.Sum(credential)
	return tiers.Identity{
		Scheme: "digest",
		ID:     user + ":" + base64.StdEncoding.EncodeToString(sum[:]),
	}
}
