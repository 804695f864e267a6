package capture

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/traffic"
)

func TestCapturedIdentityOmitsCredential(t *testing.T) {
	for _, test := range []struct{ scheme, credential, want string }{
		{"digest", "ann:secret", "digest:ann"},
		{"digest", "secret", "digest:***"},
		{"jwt", "secret", "jwt:***"},
	} {
		var d dialog
		d.recordIdentity(&pendingRequest{
			op: jute.OpAuth, auth: jute.AuthRequest{Scheme: test.scheme, Auth: []byte(test.credential)},
		})
		if d.identity != test.want {
			t.Errorf("identity of %s %q = %q, want %q", test.scheme, test.credential, d.identity, test.want)
		}
	}
}

// Clients send their credentials and their first requests without waiting for the responses.
func TestPipelinedAuthRequestsKeepTheirCredentials(t *testing.T) {
	var last traffic.Request
	c := &connection{stats: new(Stats), wanted: true}
	c.callbacks = &Config{Request: func(r *traffic.Request) { last = *r }}
	feed := func(f *frames, body []byte) {
		c.feed(f, jute.AppendBuffer(nil, body), func(int) time.Time { return time.Time{} })
	}

	const authXid = -4
	for _, auth := range []jute.AuthRequest{
		{Scheme: "tag", Auth: []byte("shop-frontend")},
		{Scheme: "digest", Auth: []byte("ann:secret")},
	} {
		feed(&c.up, auth.Append((&jute.RequestHeader{Xid: authXid, Op: jute.OpAuth}).Append(nil)))
	}
	for range 2 {
		feed(&c.down, (&jute.ReplyHeader{Xid: authXid}).Append(nil))
	}

	if last.Tag != "shop-frontend" {
		t.Errorf("Tag = %q, want shop-frontend", last.Tag)
	}
	if last.Identity != "digest:ann" {
		t.Errorf("Identity = %q, want digest:ann", last.Identity)
	}
}
