package zkcompat_test

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/zkcompat"
)

func enforceAuth(schemes ...string) option {
	return func(c *testConfig) { c.EnforceAuth = schemes }
}

func scheme(s string) jute.NullString { return jute.NullString{S: s, Valid: true} }

// The expected results are those of ZooKeeper 3.8.0.
func TestAuthRequestAcceptsOnlyKnownSchemes(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, withSASL)
	for _, row := range []struct {
		scheme jute.NullString
		auth   []byte
		ok     bool
	}{
		{scheme("digest"), []byte("a:b"), true},
		{scheme("digest"), []byte{}, true},
		{scheme("digest"), nil, false},
		{scheme("ip"), []byte{}, true},
		{scheme("ip"), nil, true},
		{scheme("world"), []byte{}, false},
		{scheme("auth"), []byte{}, false},
		{scheme("x509"), []byte{}, false},
		{scheme("sasl"), []byte("bob"), false},
		{scheme("super"), []byte{}, false},
		{scheme("Digest"), []byte("a:b"), false},
		{scheme(""), []byte{}, false},
		{jute.NullString{}, []byte{}, false},
	} {
		c := ts.connect()
		c.sendWithXid(xidAuth, jute.OpAuth,
			jute.AppendBuffer(jute.AppendNullString(jute.AppendInt(nil, 7), row.scheme), row.auth))
		if row.ok {
			if r := c.expectReply(xidAuth, jute.CodeOK); r.Zxid != 0 {
				t.Errorf("accepted scheme %v: zxid = %d, want 0", row.scheme, r.Zxid)
			}
			c.whoAmI()
			continue
		}
		if r := c.expectReply(xidAuth, jute.CodeAuthFailed); r.Zxid != 0 {
			t.Errorf("rejected scheme %v: zxid = %d, want 0", row.scheme, r.Zxid)
		}
		c.expectClosed()
	}
}

func TestTooManyCredentialsCloseConnection(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	for i := range 255 {
		c.addDigestAuth(fmt.Sprint("user", i, ":x"))
	}
	c.addDigestAuth("user0:x") // a duplicate does not count
	q := jute.AuthRequest{Scheme: "digest", Auth: []byte("one:more")}
	c.expectReply(c.send(jute.OpAuth, q.Append(nil)), jute.CodeAuthFailed)
	c.expectClosed()
}

func TestEnforceAuthRejectsUnauthenticatedRequests(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, withSASL, enforceAuth("digest", "sasl"))
	for name, send := range map[string]func(*rawClient) int32{
		"ping":         func(c *rawClient) int32 { return c.send(jute.OpPing, nil) },
		"get":          func(c *rawClient) int32 { return c.sendOp(get("/", false)) },
		"closeSession": func(c *rawClient) int32 { return c.send(jute.OpCloseSession, nil) },
		"ip": func(c *rawClient) int32 {
			q := jute.AuthRequest{Scheme: "ip"}
			c.expectReply(c.send(jute.OpAuth, q.Append(nil)), jute.CodeOK)
			return c.sendOp(create("/ip", ""))
		},
	} {
		c := ts.connect()
		if r := c.expectReply(send(c), jute.CodeRequireAuth); r.Zxid != 0 {
			t.Errorf("%s: zxid of the rejection = %d, want 0", name, r.Zxid)
		}
		c.expectClosed()
		if resumed := ts.resume(c, 0); resumed.SessionID != c.SessionID {
			t.Errorf("%s: resumed session = %#x, want %#x", name, resumed.SessionID, c.SessionID)
		}
	}
	bob := ts.connect()
	bob.addDigestAuth("bob:pw")
	bob.do(get("/ip", false), jute.CodeNoNode)
	alice := ts.connect()
	alice.loginSASL([]byte{}, "alice", "geheim")
	alice.do(get("/", false), jute.CodeOK)
	if !strings.Contains(ts.log.String(), "digest, sasl") {
		t.Errorf("log = %q, want the list of required schemes", ts.log)
	}
	eve := ts.connect()
	eve.saslToken([]byte{})
	if code, _ := eve.saslToken([]byte("x")); code != jute.CodeRequireAuth {
		t.Errorf("failed SASL exchange: code = %d, want RequireAuth", code)
	}
	eve.expectClosed()
	if got := ts.fourLetterWord("ruok"); got != "imok" {
		t.Errorf("ruok = %q, want imok", got)
	}
}

func TestListenRejectsInvalidAuthConfig(t *testing.T) {
	t.Parallel()
	for want, o := range map[string]option{
		`"ip"`: enforceAuth("ip"), "sasl is enforced but not configured": enforceAuth("digest",
			"sasl"), "x509 is enforced but not configured": enforceAuth("x509"),
		"SASL.Users":           func(c *testConfig) { c.SASL = &zkcompat.SASL{} },
		"openssl":              func(c *testConfig) { c.SuperDigest = "super:admin" },
		"invalid super digest": func(c *testConfig) { c.SuperDigest = "xQJmxLMiHGwaqBvst5y6rkB6HQs=" },
	} {
		ts := newTestServer(t)
		cfg := testConfig{Listen: stubListener{}, Tier: ts.sessions.Tier(), Sessions: ts.sessions}
		o(&cfg)
		if _, err := cfg.listen(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Listen() = %v, want an error containing %q", err, want)
		}
	}
}

// stubListener is a listener for configurations that Listen rejects before it accepts connections.
type stubListener struct{}

func (stubListener) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (stubListener) Close() error              { return nil }
func (stubListener) Addr() net.Addr            { return &net.TCPAddr{} }

func TestFailedAuthClosesConnectionAndDropsLaterRequests(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	for _, q := range []jute.AuthRequest{{Scheme: "world", Auth: []byte("anyone")},
		{Scheme: "nobody", Auth: []byte{}}, {Scheme: "digest"}, {Scheme: "sasl"}} {
		c := ts.connect()
		c.sendWithXid(xidAuth, jute.OpAuth, q.Append(nil))
		c.sendOp(create("/after", ""))
		if r := c.expectReply(xidAuth, jute.CodeAuthFailed); r.Zxid != 0 {
			t.Errorf("scheme %q: zxid = %d, want 0", q.Scheme, r.Zxid)
		}
		c.expectClosed()
		ts.resume(c, 0).do(get("/after", false), jute.CodeNoNode)
	}
	null := ts.connect()
	null.sendWithXid(xidAuth, jute.OpAuth,
		jute.AppendBuffer(jute.AppendInt(jute.AppendInt(nil, 0), -1), []byte("x")))
	null.expectReply(xidAuth, jute.CodeAuthFailed)
	null.expectClosed()
	garbled := ts.connect()
	read := get("/", false)
	garbled.send(read.Op, read.Append(nil))
	garbled.sendWithXid(xidAuth, jute.OpAuth, []byte{0, 0, 0})
	garbled.expectReply(1, jute.CodeOK)
	garbled.expectClosed() // a malformed auth request gets no reply
	ts.resume(garbled, 0).do(get("/after", false), jute.CodeNoNode)
	c := ts.connect()
	c.send(jute.OpSASL, jute.AppendBuffer(nil, []byte{}))
	if b := c.readFrame(); len(b) != 20 || !bytes.Equal(b[16:], []byte{255, 255, 255, 255}) {
		t.Errorf("SASL reply = %v, want a header and a null token", b)
	}
	c.expectClosed()
	ip := jute.AuthRequest{Scheme: "ip"}
	c = ts.connect()
	c.sendWithXid(xidAuth, jute.OpAuth, ip.Append(nil))
	c.expectReply(xidAuth, jute.CodeOK)
}
