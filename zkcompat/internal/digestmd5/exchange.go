package digestmd5

import (
	"crypto/md5" // the mechanism is defined by it
	"crypto/rand"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// The realm and service name that ZooKeeper clients expect.
const (
	Realm   = "zk-sasl-md5" // also the host name in the client's digest-uri
	Service = "zookeeper"
)

// ErrRefused indicates that authentication failed. The error does not distinguish an unknown user
// from a wrong password.
var ErrRefused = errors.New("refused")

// Users returns a user's password; ok is false for an unknown user.
type Users func(user string) (password string, ok bool)

// Exchange is the server's state for one authentication attempt. Create it with [Begin]. It is not
// safe for concurrent use.
type Exchange struct {
	nonce string
	users Users
	over  bool
}

// Begin starts an exchange with a new nonce.
func Begin(users Users) *Exchange {
	return &Exchange{nonce: rand.Text(), users: users}
}

// Challenge returns the first message to the client.
func (e *Exchange) Challenge() []byte {
	return []byte(`realm=` + quote(Realm) + `,nonce=` + quote(e.nonce) +
		`,qop="auth",charset=utf-8,algorithm=md5-sess`)
}

// Answer verifies the client's response to the challenge. It returns the authenticated user, and
// the final message for the client, which proves that the server also knows the password. The nonce
// is single-use, so a second call fails. All errors wrap [ErrRefused].
func (e *Exchange) Answer(response []byte) (answer []byte, user string, err error) {
	if e.over {
		return nil, "", fmt.Errorf("%w: the client has already answered the DIGEST-MD5 challenge", ErrRefused)
	}
	e.over = true
	r, err := e.read(response)
	if err != nil {
		return nil, "", fmt.Errorf("%w: %w", ErrRefused, err)
	}
	password, known := e.users(r.user)
	proof, right := r.check(password)
	if !known || !right {
		return nil, "", fmt.Errorf("%w: unknown user or wrong password", ErrRefused)
	}
	return []byte("rspauth=" + proof), r.user, nil
}

// response is a client's parsed response, whose password proof has not been verified yet.
type response struct {
	user                     string // in UTF-8
	realm, nonce, cnonce, nc string
	uri, authzid             string
	digest                   string
}

func (e *Exchange) read(b []byte) (*response, error) {
	d, err := directives(b)
	if err != nil {
		return nil, err
	}
	r := &response{
		user: d["username"], realm: d["realm"], nonce: d["nonce"], cnonce: d["cnonce"], nc: d["nc"],
		uri: d["digest-uri"], authzid: d["authzid"], digest: strings.ToLower(d["response"]),
	}
	charset, unicode := d["charset"]
	if !unicode && !utf8.ValidString(r.user) { // some clients send UTF-8 without declaring it
		r.user = fromLatin1(r.user)
	}
	service, host, _ := strings.Cut(r.uri, "/")
	qop, hasQOP := d["qop"]
	switch {
	case unicode && !strings.EqualFold(charset, "utf-8"):
		return nil, fmt.Errorf("unsupported charset %q", charset)
	case r.user == "" || !utf8.ValidString(r.user):
		return nil, errors.New("the DIGEST-MD5 response has a missing or invalid user name")
	case r.realm != Realm && r.realm != "":
		return nil, fmt.Errorf("unexpected realm %q", r.realm)
	case subtle.ConstantTimeCompare([]byte(r.nonce), []byte(e.nonce)) != 1:
		return nil, errors.New("the nonce in the DIGEST-MD5 response does not match the challenge")
	case r.cnonce == "":
		return nil, errors.New("the DIGEST-MD5 response has no client nonce")
	case r.nc != "00000001":
		return nil, fmt.Errorf("invalid nonce count %q: a nonce may be used only once", r.nc)
	case hasQOP && qop != "auth":
		return nil, fmt.Errorf("unsupported qop %q", qop)
	case !strings.EqualFold(service, Service) || !strings.EqualFold(host, Realm):
		return nil, fmt.Errorf("unexpected digest-uri %q", r.uri)
	case r.authzid != "" && r.authzid != r.user:
		return nil, fmt.Errorf("authorization ID %q differs from the user name", r.authzid)
	case len(r.digest) != 2*md5.Size:
		return nil, errors.New("the DIGEST-MD5 response has a missing or malformed digest")
	}
	return r, nil
}

// check reports whether the client's digest matches the password. If so, it also returns the
// server's proof that it knows the password.
func (r *response) check(password string) (proof string, right bool) {
	// The RFC requires names and passwords to be hashed as ISO 8859-1 where possible, but some
	// clients always use UTF-8. Try both encodings.
	for _, encode := range []func(string) string{toLatin1, func(s string) string { return s }} {
		secret := md5.Sum([]byte(encode(r.user) + ":" + r.realm + ":" + encode(password)))
		want := []byte(r.value(secret, "AUTHENTICATE:"))
		if subtle.ConstantTimeCompare(want, []byte(r.digest)) == 1 && !right {
			proof, right = r.value(secret, ":"), true
		}
	}
	return proof, right
}

// value computes the RFC's response-value. The method is "AUTHENTICATE:" for the client's digest,
// and ":" for the server's.
func (r *response) value(secret [md5.Size]byte, method string) string {
	a1 := string(secret[:]) + ":" + r.nonce + ":" + r.cnonce
	if r.authzid != "" {
		a1 += ":" + r.authzid
	}
	return hash(
		hash(a1) + ":" + r.nonce + ":" + r.nc + ":" + r.cnonce + ":auth:" + hash(method+r.uri),
	)
}

func hash(s string) string {
	sum := md5.Sum([]byte(s))
	return hex.EncodeToString(sum[:])
}

// toLatin1 returns s encoded in ISO 8859-1, or s unchanged if it has characters outside that set.
func toLatin1(s string) string {
	b := make([]byte, 0, len(s))
	for _, r := range s {
		if r > 0xff {
			return s
		}
		b = append(b, byte(r))
	}
	return string(b)
}

func fromLatin1(s string) string {
	rs := make([]rune, len(s))
	for i := range len(s) {
		rs[i] = rune(s[i])
	}
	return string(rs)
}
