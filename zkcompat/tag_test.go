package zkcompat_test

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
)

func TestTagIdentifiesClientButGrantsNoAccess(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	q := jute.AuthRequest{Scheme: "tag", Auth: []byte("shop")}
	c.expectReply(c.send(jute.OpAuth, q.Append(nil)), jute.CodeOK)
	if identity := c.whoAmI(); identity != "tag:shop" {
		t.Errorf("whoAmI = %q, want tag:shop", identity)
	}
	c.do(create("/a", ""), jute.CodeOK)
	for _, identity := range [][2]string{{"tag", "shop"}, {"auth", ""}} {
		if code := c.trySetACL("/a", scheme(identity[0]), identity[1]); code != jute.CodeInvalidACL {
			t.Errorf("setACL(%q) = %v, want InvalidACL", identity, code)
		}
	}
	for _, tag := range []string{"", strings.Repeat("x", 257), "\xff"} {
		c := ts.connect()
		q := jute.AuthRequest{Scheme: "tag", Auth: []byte(tag)}
		c.expectReply(c.send(jute.OpAuth, q.Append(nil)), jute.CodeAuthFailed)
		c.expectClosed()
	}
}
