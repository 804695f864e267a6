package capture

import (
	"testing"

	"github.com/strata-coord/strata/internal/jute"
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
