package zkcompat_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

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
	ts := newTestServer(t, func(c *testConfig) {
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

func TestACLsAreEnforcedPerConnection(t *testing.T) {
	t.Parallel()
	super := "super:xQJmxLMiHGwaqBvst5y6rkB6HQs=" // the digest of super:admin
	ts := newTestServer(t, func(c *testConfig) { c.SuperDigest = super })
	bob, eve := ts.connect(), ts.connect()
	acl := func(perms int32, scheme, id string) jute.ACL {
		return jute.ACL{Perms: perms, Scheme: jute.NullString{S: scheme, Valid: true}, ID: id}
	}
	bobs := create("/bob", "secret")
	bobs.ACL = []jute.ACL{acl(31, "auth", ""), acl(1, "ip", "10.0.0.0/8")}
	bob.do(bobs, jute.CodeInvalidACL) // auth without credentials
	bob.addDigestAuth("bob:pw")
	bob.addDigestAuth("bob:pw") // clients resend credentials after each reconnect
	bob.do(bobs, jute.CodeOK)
	getACL := jute.NodeOp{Op: jute.OpGetACL, Path: "/bob"}
	want := []jute.ACL{acl(31, "digest", "bob:ikIaKsbtGweaHnb/jKn7OHqbunM="), acl(1, "ip", "10.0.0.0/8")}
	r := bob.do(getACL, jute.CodeOK)
	if got, s := r.ACLs(), r.stat(); !slices.Equal(got, want) || s.DataLength != 6 {
		t.Errorf("getACL = %+v, %+v; want %+v and data length 6", got, s, want)
	}
	eve.do(get("/bob", false), jute.CodeNoAuth)
	eve.do(set("/bob", ""), jute.CodeNoAuth)
	eve.do(getACL, jute.CodeNoAuth)
	eve.addDigestAuth("bob:wrong")
	eve.addDigestAuth("no colon")
	eve.addDigestAuth("")
	eve.do(get("/bob", false), jute.CodeNoAuth)
	eve.do(create("/bob/x", ""), jute.CodeNoAuth)

	open := jute.NodeOp{Op: jute.OpSetACL, Path: "/bob", Version: 0,
		ACL: []jute.ACL{want[0], acl(1, "ip", "127.0.0.1"), acl(1, "ip", "127.0.0.1")}}
	if s := bob.do(open, jute.CodeOK).stat(); s.Aversion != 1 || s.Version != 0 {
		t.Errorf("setACL stat = %+v, want ACL version 1 and data version 0", s)
	}
	bob.do(open, jute.CodeBadVersion)
	eve.do(get("/bob", false), jute.CodeOK)
	if got := eve.do(getACL, jute.CodeOK).ACLs(); len(got) != 2 || got[0].ID != "bob:x" {
		t.Errorf("getACL without the admin permission = %+v, want two entries with the digest masked", got)
	}
	eve.do(set("/bob", ""), jute.CodeNoAuth)
	eve.addDigestAuth("super:admin")
	eve.do(set("/bob", ""), jute.CodeOK)

	r = eve.expectReply(eve.send(jute.OpWhoAmI, nil), jute.CodeOK)
	identities := map[[2]string]bool{}
	for n := r.Int(); n > 0; n-- {
		identities[[2]string{r.String(), r.String()}] = true
	}
	if r.Err() != nil || !identities[[2]string{"ip", "127.0.0.1"}] ||
		!identities[[2]string{"super", ""}] || !identities[[2]string{"digest", "super"}] ||
		!identities[[2]string{"digest", "bob"}] || len(identities) != 6 {
		t.Errorf("whoAmI = %v, %v; want six identities, including the IP address, super and bob",
			identities, r.Err())
	}
	resumed := ts.resume(eve, 0)
	resumed.do(set("/bob", ""), jute.CodeNoAuth) // credentials belong to the connection
}
