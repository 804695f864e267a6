package zkcompat_test

import (
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

func withSASL(c *zkcompat.Config) {
	users := map[string]string{"bob": "secret", "alice": "geheim", "super": "most secret", "admin": "adm"}
	c.SASL = &zkcompat.SASL{SuperUser: "admin", Users: func(u string) (string, bool) {
		p,
			ok := users[u]
		return p, ok
	}}
}

func enforceAuth(schemes ...string) option {
	return func(c *zkcompat.Config) { c.EnforceAuth = schemes }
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
	if code, _ := resumed.saslToken(sent); code != jute.CodeAuthFailed { // a nonce is valid only once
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

// An ACL may have at most tiers.MaxACL entries after the auth scheme is expanded to the caller's
// credentials.
func TestOversizedACLIsRejected(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	for i := range 49 {
		c.addDigestAuth(fmt.Sprint("user", i, ":x"))
	}
	list := func(scheme string, n int) (l []jute.ACL) {
		for i := range n {
			l = append(l, jute.ACL{Perms: 31, Scheme: jute.NullString{S: scheme, Valid: true},
				ID: fmt.Sprint("u", i, ":x")})
		}
		return l
	}
	for i, row := range []struct {
		acl  []jute.ACL
		code jute.Code
	}{
		{list("digest", tiers.MaxACL), 0}, {list("digest", tiers.MaxACL+1), jute.CodeInvalidACL},
		{list("digest", 20_000), jute.CodeInvalidACL},
		{list("auth", tiers.MaxACL/50), 0}, {list("auth", tiers.MaxACL/50+1), jute.CodeInvalidACL},
	} {
		q := create(fmt.Sprint("/", i), "")
		q.ACL = row.acl
		c.do(q, row.code)
		c.do(create(fmt.Sprint("/open", i), ""), jute.CodeOK)
		c.do(jute.NodeOp{Op: jute.OpSetACL, Path: fmt.Sprint("/open", i), ACL: row.acl,
			Version: -1}, row.code)
	}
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
		"SASL.Users":           func(c *zkcompat.Config) { c.SASL = &zkcompat.SASL{} },
		"openssl":              func(c *zkcompat.Config) { c.SuperDigest = "super:admin" },
		"invalid super digest": func(c *zkcompat.Config) { c.SuperDigest = "xQJmxLMiHGwaqBvst5y6rkB6HQs=" },
	} {
		ts := newTestServer(t)
		cfg := zkcompat.Config{Listen: stubListener{}, Tier: ts.sessions.Tier(), Sessions: ts.sessions}
		o(&cfg)
		if _, err := zkcompat.Listen(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Listen() = %v, want an error containing %q", err, want)
		}
	}
}

// trySetACL sets an ACL that consists of an open entry and the given one, and returns the code.
func (c *rawClient) trySetACL(path string, s jute.NullString, id string) jute.Code {
	c.t.Helper()
	q := jute.NodeOp{Op: jute.OpSetACL, Path: path, Version: -1,
		ACL: []jute.ACL{openACL[0], {Perms: 1, Scheme: s, ID: id}}}
	return c.recvFor(c.sendOp(q)).Code
}

// The expected results are those of ZooKeeper 3.8.0, except for IPv6, which it did not support yet.
func TestSetACLValidatesIDsPerScheme(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	allSchemes := newTestServer(t, withSASL, withUnifiedTLS(newCertFiles(t, ca, ca).load().Config()))
	defaultSchemes := newTestServer(t)
	for _, ts := range []*testServer{allSchemes, defaultSchemes} {
		c := ts.connect()
		c.do(create("/p", ""), jute.CodeOK)
		for _, row := range []struct {
			scheme jute.NullString
			id     string
			want   jute.Code // if all schemes are enabled
		}{
			{scheme("world"), "anyone", 0}, {scheme("world"), "Anyone", -114}, {scheme("world"), "", -114},
			{scheme("auth"), "", -114}, {scheme("auth"), "x", -114}, {scheme("super"), "", -114},
			{scheme("super"), "x", -114},
			{scheme(""), "anyone", -114}, {scheme("Digest"), "a:b", -114},
			{scheme("host"), "x", -114}, {jute.NullString{}, "x", -114},
			{scheme("digest"), "a:b", 0}, {scheme("digest"), ":x", 0},
			{scheme("digest"), "a:", -114}, {scheme("digest"), ":", -114},
			{scheme("digest"), "a", -114}, {scheme("digest"), "a:b:c", -114},
			{scheme("digest"), "a:b::", 0}, {scheme("digest"), "::x", -114},
			{scheme("ip"), "10.0.0.1", 0}, {scheme("ip"), "10.0.0.0/8", 0},
			{scheme("ip"), "010.0.0.1", 0}, {scheme("ip"), "10.0.0.1/08", 0},
			{scheme("ip"), "10.0.0.1/", -114}, {scheme("ip"), "10.0.0.1/33", -114},
			{scheme("ip"), "10.0.0", -114}, {scheme("ip"), "", -114},
			{scheme("ip"), "::1", 0}, {scheme("ip"), "fe80::/10", 0}, {scheme("ip"), "::1/129", -114},
			{scheme("sasl"), "bob", 0}, {scheme("sasl"), "svc/host@REALM", 0},
			{scheme("sasl"), "a/b/c@d", -114}, {scheme("sasl"), "", 0},
			{scheme("x509"), "CN=bob,O=Example,C=DE", 0}, {scheme("x509"), "CN=a,", -114},
			{scheme("x509"), "anyone", -114}, {scheme("x509"), "", 0},
		} {
			want := row.want
			if ts == defaultSchemes && (row.scheme.S == "sasl" || row.scheme.S == "x509") {
				want = jute.CodeInvalidACL
			}
			if got := c.trySetACL("/p", row.scheme, row.id); got != want {
				t.Errorf("setACL(%v:%q) = %d, want %d", row.scheme, row.id, got, want)
			}
		}
		for _, list := range [][]jute.ACL{nil, {}} {
			c.do(jute.NodeOp{Op: jute.OpSetACL, Path: "/p", Version: -1, ACL: list}, jute.CodeInvalidACL)
		}
		// A null ID is a marshalling error only in a scheme that examines its IDs.
		for s, want := range map[jute.NullString]jute.Code{
			scheme("world"): jute.CodeMarshallingError, scheme("digest"): jute.CodeMarshallingError,
			{}: jute.CodeInvalidACL, scheme(""): jute.CodeInvalidACL,
			scheme("host"): jute.CodeInvalidACL, scheme("super"): jute.CodeInvalidACL,
		} {
			record := jute.AppendInt(jute.AppendInt(jute.AppendString(nil, "/p"), 1), 31)
			record = jute.AppendNullString(jute.AppendNullString(record, s), jute.NullString{})
			c.expectReply(c.send(jute.OpSetACL, jute.AppendInt(record, -1)), want)
		}
	}
}

// An ACL with a disabled scheme is rejected in ZooKeeper's order of checks. In a multi, the error
// belongs to the operation that has the ACL.
func TestDisabledACLSchemeErrorPrecedence(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	q := create("/a", "")
	q.ACL = []jute.ACL{{Perms: 31, Scheme: scheme("sasl"), ID: "bob"}}
	c.do(q, jute.CodeInvalidACL)
	noParent := q
	noParent.Path = "/none/a"
	c.do(noParent, jute.CodeInvalidACL) // the ACL is checked before the parent
	badPath := q
	badPath.Path = "a"
	c.do(badPath, jute.CodeBadArguments) // the path is checked before the ACL
	r := c.expectReply(c.send(jute.OpMulti,
		jute.AppendMulti(nil, []jute.NodeOp{create("/b", ""), q, create("/c", "")})), jute.CodeOK)
	var codes []int32
	for range 3 {
		var h jute.MultiHeader
		if err := h.Decode(r.Decoder); err != nil {
			t.Fatal(err)
		}
		codes = append(codes, r.Int())
	}
	if !slices.Equal(codes, []int32{0, -114, -2}) {
		t.Errorf("multi result codes = %v, want [0 -114 -2]", codes)
	}
	c.do(get("/b", false), jute.CodeNoNode)
}

// As in ZooKeeper, create and delete need a permission on the parent, and the other operations on
// the znode itself. sync, getEphemerals and the watch requests need none.
func TestEachOpcodeRequiresItsPermission(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *zkcompat.Config) {
		c.SuperDigest = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="
	})
	root, super := ts.connect(), ts.connect()
	super.addDigestAuth("super:admin")
	const read, write, add, del, admin = 1, 2, 4, 8, 16
	path := jute.NullString{S: "/p", Valid: true}
	multi := func(op jute.NodeOp) func(*rawClient) jute.Code {
		return func(c *rawClient) jute.Code {
			r := c.recvFor(c.send(jute.OpMulti, jute.AppendMulti(nil, []jute.NodeOp{op})))
			var h jute.MultiHeader
			if err := h.Decode(r.Decoder); r.Code != 0 || err != nil {
				t.Fatalf("multi = code %d, decode error %v; want success", r.Code, err)
			}
			return h.Code
		}
	}
	node := func(op jute.NodeOp) func(*rawClient) jute.Code {
		return func(c *rawClient) jute.Code { return c.recvFor(c.sendOp(op)).Code }
	}
	record := func(op jute.Opcode, b []byte) func(*rawClient) jute.Code {
		return func(c *rawClient) jute.Code { return c.recvFor(c.send(op, b)).Code }
	}
	as := func(q jute.NodeOp, op jute.Opcode) jute.NodeOp { q.Op = op; return q }
	ttl := as(create("/p/x", ""), jute.OpCreateTTL)
	ttl.Flags, ttl.TTL = int32(tiers.PersistentTTL), 1000
	watches := jute.SetWatches{Data: []string{"/p"}, Exist: []string{}, Children: []string{"/p"},
		Since: 1 << 40}
	watch := jute.PathInt{Path: "/p", Value: jute.AddRecursive}
	for name, row := range map[string]struct {
		perms int32 // any one of these suffices; 0 if none is needed
		send  func(*rawClient) jute.Code
	}{
		"create":             {add, node(create("/p/x", ""))},
		"create2":            {add, node(as(create("/p/x", ""), jute.OpCreate2))},
		"createContainer":    {add, node(as(create("/p/x", ""), jute.OpCreateContainer))},
		"createTTL":          {add, node(ttl)},
		"create in a multi":  {add, multi(create("/p/x", ""))},
		"delete":             {del, node(remove("/p/child"))},
		"delete in a multi":  {del, multi(remove("/p/child"))},
		"setData":            {write, node(set("/p", ""))},
		"setData in a multi": {write, multi(set("/p", ""))},
		"setACL": {admin,
			node(jute.NodeOp{Op: jute.OpSetACL, Path: "/p", Version: 99, ACL: openACL})},
		"check":                {read, node(jute.NodeOp{Op: jute.OpCheck, Path: "/p", Version: -1})},
		"check in a multi":     {read, multi(jute.NodeOp{Op: jute.OpCheck, Path: "/p", Version: -1})},
		"exists":               {read, node(jute.NodeOp{Op: jute.OpExists, Path: "/p"})},
		"getData":              {read, node(get("/p", false))},
		"getChildren":          {read, node(jute.NodeOp{Op: jute.OpGetChildren, Path: "/p"})},
		"getChildren2":         {read, node(jute.NodeOp{Op: jute.OpGetChildren2, Path: "/p"})},
		"getAllChildrenNumber": {read, node(jute.NodeOp{Op: jute.OpGetAllChildrenNumber, Path: "/p"})},
		"getACL":               {read | admin, node(jute.NodeOp{Op: jute.OpGetACL, Path: "/p"})},
		"multiRead": {read, func(c *rawClient) jute.Code {
			r := c.recvFor(c.send(jute.OpMultiRead, jute.AppendMulti(nil, []jute.NodeOp{get("/p", false)})))
			var h jute.MultiHeader
			if err := h.Decode(r.Decoder); r.Code != 0 || err != nil {
				t.Fatalf("multiRead = code %d, decode error %v; want success", r.Code, err)
			}
			return h.Code
		}},
		"sync":          {0, record(jute.OpSync, jute.AppendNullString(nil, path))},
		"addWatch":      {0, record(jute.OpAddWatch, watch.Append(nil))},
		"getEphemerals": {0, record(jute.OpGetEphemerals, jute.AppendNullString(nil, path))},
		"setWatches":    {0, record(jute.OpSetWatches, watches.Append(nil, false))},
	} {
		for _, perm := range []int32{0, read, write, add, del, admin} {
			// Recreate the znodes to undo the previous request. The superuser bypasses the ACL.
			super.sendOp(remove("/p/child"))
			super.recv()
			super.sendOp(remove("/p/x"))
			super.recv()
			super.sendOp(remove("/p"))
			super.recv()
			root.do(create("/p", ""), jute.CodeOK)
			root.do(create("/p/child", ""), jute.CodeOK)
			root.do(jute.NodeOp{Op: jute.OpSetACL, Path: "/p", Version: -1,
				ACL: []jute.ACL{{Perms: perm, Scheme: scheme("ip"), ID: "127.0.0.0/8"}}}, jute.CodeOK)
			code := row.send(ts.connect()) // a new connection has no earlier watches
			if allowed := row.perms == 0 || row.perms&perm != 0; allowed == (code == jute.CodeNoAuth) {
				t.Errorf("%s with permission %d: code = %d, want allowed = %t", name, perm, code, allowed)
			}
			if perm == 0 {
				superuser := ts.connect()
				superuser.addDigestAuth("super:admin")
				if code := row.send(superuser); code == jute.CodeNoAuth {
					t.Errorf("%s as the superuser = NoAuth, want it to be allowed", name)
				}
			}
		}
	}
}

// stubListener is a listener for configurations that Listen rejects before it accepts connections.
type stubListener struct{}

func (stubListener) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (stubListener) Close() error              { return nil }
func (stubListener) Addr() net.Addr            { return &net.TCPAddr{} }
