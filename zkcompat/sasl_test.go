package zkcompat_test

import (
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/zkcompat"
)

// fakeGSSAPI authenticates the user that follows the tag in the first token.
type fakeGSSAPI struct{}

func (f fakeGSSAPI) Begin() zkcompat.SASLExchange { return f }
func (fakeGSSAPI) Reload() error                  { return nil }

func (fakeGSSAPI) Step(token []byte) ([]byte, string, error) {
	if len(token) < 2 {
		return nil, "", errors.New("no user")
	}
	return []byte{}, string(token[1:]), nil
}

func TestFirstTokenSelectsSASLMechanism(t *testing.T) {
	t.Parallel()
	both := newTestServer(t, withSASL, func(c *testConfig) { c.SASL.GSSAPI = fakeGSSAPI{} })
	both.connect().loginSASL([]byte{}, "bob", "secret")
	c := both.connect()
	if code, _ := c.saslToken([]byte("\x60hbase@A")); code != 0 || c.whoAmI() != "sasl:hbase@A" {
		t.Errorf("GSSAPI login = code %d, identity %q; want code 0, sasl:hbase@A", code, c.whoAmI())
	}

	only := newTestServer(t, func(c *testConfig) { c.SASL = &zkcompat.SASL{GSSAPI: fakeGSSAPI{}} })
	for _, token := range []string{"", "\x60"} {
		c := only.connect()
		if code, _ := c.saslToken([]byte(token)); code != jute.CodeAuthFailed {
			t.Errorf("token %q: code = %d, want AuthFailed", token, code)
		}
		c.expectClosed()
	}
}

func TestPanicInSASLCallbackFailsLogin(t *testing.T) {
	t.Parallel()
	c := newTestServer(t, func(c *testConfig) {
		c.SASL = &zkcompat.SASL{Users: func(string) (string, bool) { panic("users") }}
	}).connect()
	_, challenge := c.saslToken([]byte{})
	response, _ := digestResponse(t, challenge, "bob", "")
	if code, _ := c.saslToken(response); code != jute.CodeAuthFailed {
		t.Errorf("login code = %d, want AuthFailed", code)
	}
	c.expectClosed()
}

func withSASL(c *testConfig) {
	users := map[string]string{"bob": "secret", "alice": "geheim", "super": "most secret", "admin": "adm"}
	c.SASL = &zkcompat.SASL{SuperUser: "admin", Users: func(u string) (string, bool) {
		p,
			ok := users[u]
		return p, ok
	}}
}

// saslToken sends a SASL token and returns the code and token of the reply.
func (c *rawClient) saslToken(token []byte) (code jute.Code, response []byte) {
	c.t.Helper()
	xid := c.send(jute.OpSASL, jute.AppendBuffer(nil, token))
	d := jute.NewDecoder(c.readFrame())
	var h jute.ReplyHeader
	if err := h.Decode(d); err != nil || h.Xid != xid || h.Zxid != 0 {
		c.t.Fatalf("SASL reply header = %+v, %v; want xid %d and zxid 0", h, err, xid)
	}
	response = d.Buffer()
	if d.Err() != nil || d.Len() != 0 || (response == nil) != (h.Code != 0) {
		c.t.Fatalf("SASL reply has code %d and token %q (decode error %v), want a token exactly if the code is 0", h.Code, response, d.Err())
	}
	return h.Code, response
}

var quotedNonce = regexp.MustCompile(`nonce="([^"]+)"`)

// digestResponse returns the client's DIGEST-MD5 response to challenge (RFC 2831), and the rspauth
// value that the server must return.
func digestResponse(t *testing.T, challenge []byte, user, password string) (sent, rspauth []byte) {
	t.Helper()
	m := quotedNonce.FindSubmatch(challenge)
	if m == nil {
		t.Fatalf("no nonce in %q", challenge)
	}
	hash := func(s string) string {
		sum := md5.Sum([]byte(s))
		return hex.EncodeToString(sum[:])
	}
	nonce := string(m[1])
	secret := md5.Sum([]byte(user + ":zk-sasl-md5:" + password))
	ha1 := hash(string(secret[:]) + ":" + nonce + ":cn")
	value := func(method string) string {
		return hash(ha1 + ":" + nonce + ":00000001:cn:auth:" + hash(method+"zookeeper/zk-sasl-md5"))
	}
	sent = fmt.Appendf(nil,
		`charset=utf-8,username="%s",realm="zk-sasl-md5",nonce="%s",nc=00000001,cnonce="cn",digest-uri="zookeeper/zk-sasl-md5",maxbuf=65536,response=%s,qop=auth`,
		user, nonce, value("AUTHENTICATE:"))
	return sent, []byte("rspauth=" + value(":"))
}

// loginSASL completes a DIGEST-MD5 exchange that starts with the token first.
func (c *rawClient) loginSASL(first []byte, user, password string) {
	c.t.Helper()
	code, challenge := c.saslToken(first)
	if code != 0 || !strings.Contains(string(challenge), `realm="zk-sasl-md5"`) {
		c.t.Fatalf("first SASL reply = code %d, challenge %q; want a challenge for realm zk-sasl-md5", code, challenge)
	}
	sent, want := digestResponse(c.t, challenge, user, password)
	if code, got := c.saslToken(sent); code != 0 || string(got) != string(want) {
		c.t.Fatalf("second SASL reply = code %d, %q; want code 0, %q", code, got, want)
	}
}

func TestSASLDigestAuthenticatesAndAuthorizes(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, withSASL)
	bob := ts.connect()
	bob.do(create("/before", ""), jute.CodeOK) // requests are allowed before authentication
	bob.loginSASL([]byte{}, "bob", "secret")
	if identity := bob.whoAmI(); identity != "sasl:bob" {
		t.Errorf("whoAmI = %q, want sasl:bob", identity)
	}
	ts.connect().loginSASL([]byte("garbage, of another mechanism"), "bob", "secret")
	null := ts.connect()
	null.send(jute.OpSASL, jute.AppendBuffer(nil, nil))
	null.expectClosed() // a null token gets no reply, as in ZooKeeper

	wrong := ts.connect()
	_, challenge := wrong.saslToken([]byte{})
	sent, _ := digestResponse(t, challenge, "bob", "wrong")
	if code, _ := wrong.saslToken(sent); code != jute.CodeAuthFailed {
		t.Errorf("wrong password: code = %d, want AuthFailed", code)
	}
	wrong.expectClosed()
	resumed := ts.resume(wrong, 0) // the session survives the failure
	_, challenge = resumed.saslToken([]byte{})
	sent, _ = digestResponse(t, challenge, "bob", "secret")
	if code, _ := resumed.saslToken(sent); code != 0 {
		t.Errorf("correct password: code = %d, want 0", code)
	}
	// A nonce is valid only once.
	if code, _ := resumed.saslToken(sent); code != jute.CodeAuthFailed {
		t.Errorf("replayed response: code = %d, want AuthFailed", code)
	}
	resumed.expectClosed()
	otherConn := ts.connect()
	otherConn.saslToken([]byte{})
	if code, _ := otherConn.saslToken(sent); code != jute.CodeAuthFailed {
		t.Errorf("response replayed on another connection: code = %d, want AuthFailed", code)
	}
	otherConn.expectClosed()
	if log := ts.log.String(); strings.Contains(log, "secret") ||
		!strings.Contains(log, "unknown user or wrong password") {
		t.Errorf("log = %q, want the reason for the failure but no password", log)
	}

	bobs := create("/mine", "1")
	bobs.ACL = []jute.ACL{{Perms: 31, Scheme: scheme("auth")}}
	bob.do(bobs, jute.CodeOK)
	if got := bob.do(jute.NodeOp{Op: jute.OpGetACL, Path: "/mine"},
		jute.CodeOK).ACLs(); !slices.Equal(got,
		[]jute.ACL{{Perms: 31, Scheme: scheme("sasl"), ID: "bob"}}) {
		t.Errorf("ACL stored for the auth scheme = %+v, want all permissions for sasl:bob", got)
	}
	alices := create("/hers", "1")
	alices.ACL = []jute.ACL{{Perms: 31, Scheme: scheme("sasl"), ID: "alice"}}
	bob.do(alices, jute.CodeOK)
	bob.do(get("/hers", false), jute.CodeNoAuth)
	digestOnly := create("/closed", "1")
	digestOnly.ACL = []jute.ACL{{Perms: 31, Scheme: scheme("digest"), ID: "x:y"}}
	bob.do(digestOnly, jute.CodeOK)
	super := ts.connect() // the user "super" matches every sasl entry
	super.loginSASL([]byte{}, "super", "most secret")
	super.do(get("/hers", false), jute.CodeOK)
	super.do(get("/closed", false), jute.CodeNoAuth)
	admin := ts.connect() // the configured superuser bypasses all ACLs
	admin.loginSASL([]byte{}, "admin", "adm")
	admin.do(get("/closed", false), jute.CodeOK)
	if identity := admin.whoAmI(); identity != "sasl:admin super:" {
		t.Errorf("whoAmI = %q, want sasl:admin and super", identity)
	}
	bob.do(get("/mine", false), jute.CodeOK)
}

func TestSASLFailsWhenNotConfigured(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	if code, _ := c.saslToken([]byte{}); code != jute.CodeAuthFailed {
		t.Errorf("SASL code = %d, want AuthFailed", code)
	}
	c.expectClosed()
}
