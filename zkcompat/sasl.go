package zkcompat

import "github.com/strata-coord/strata/zkcompat/internal/digestmd5"

// SASL configures authentication with DIGEST-MD5, Kerberos or both. An authenticated client has its
// user name as an identity in the ACL scheme "sasl".
type SASL struct {
	// Users returns a user's password, or false if the user is unknown. It must be safe for
	// concurrent use. If nil, DIGEST-MD5 is disabled.
	//
	// It is called for each authentication, and every second for the users that are connected. A
	// connection closes once its user is unknown or has another password. While the source of the
	// passwords is unavailable, Users should therefore return the last known ones.
	Users func(user string) (password string, ok bool)
	// SuperUser names a user that bypasses all ACL checks. If it is empty, no user does. As in
	// ZooKeeper, a user named "super" also matches every ACL entry of the sasl scheme.
	SuperUser string
	// GSSAPI authenticates Kerberos clients. If nil, Kerberos is disabled.
	GSSAPI GSSAPI
}

// GSSAPI is the server side of the SASL mechanism GSSAPI. Package zkcompat/kerberos implements it.
// Implementations must be safe for concurrent use.
type GSSAPI interface {
	// Begin starts the exchange of one connection.
	Begin() SASLExchange
	// Reload rereads the service's keys immediately. On error, the previous keys stay in use.
	Reload() error
}

// SASLExchange is the server's state for one authentication attempt. It is used by one goroutine at
// a time.
type SASLExchange interface {
	// Step processes the client's next token, which it must not retain. The reply is sent to the
	// client, as a null buffer if it is nil. user is empty until the client is authenticated. An
	// error is logged and closes the connection. Any call after the last step must fail.
	Step(token []byte) (reply []byte, user string, err error)
}

// gssapiTag is the first byte of a GSSAPI client's first token (RFC 2743, section 3.1).
const gssapiTag = 0x60

// begin starts the exchange for a connection's first token, or returns nil if the client's
// mechanism is disabled. ZooKeeper's protocol does not name the mechanism, but the first token of a
// DIGEST-MD5 client is empty or text.
func (c *SASL) begin(token []byte) SASLExchange {
	switch {
	case c.GSSAPI != nil && len(token) > 0 && token[0] == gssapiTag:
		return c.GSSAPI.Begin()
	case c.Users != nil:
		return newDigestExchange(c.Users)
	}
	return nil
}

// digestExchange adapts DIGEST-MD5 to [SASLExchange]. The first token, whatever its content,
// requests a challenge. The second token is the client's response.
type digestExchange struct {
	exchange   *digestmd5.Exchange
	challenged bool
	// credential is the one with which the client's response was compared. The client has proved
	// it once Step returns a user. A second lookup could already return a newer password.
	credential saslCredential
}

func newDigestExchange(users digestmd5.Users) *digestExchange {
	e := new(digestExchange)
	e.exchange = digestmd5.Begin(func(user string) (password string, ok bool) {
		password, ok = users(user)
		e.credential = saslCredential{user, password}
		return password, ok
	})
	return e
}

func (e *digestExchange) Step(token []byte) (reply []byte, user string, err error) {
	if !e.challenged {
		e.challenged = true
		return e.exchange.Challenge(), "", nil
	}
	return e.exchange.Answer(token)
}
