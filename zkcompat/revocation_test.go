package zkcompat_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

// passwords is a source of DIGEST-MD5 users that a test can change.
type passwords struct {
	sync.Map
	lookups atomic.Int32
}

func newPasswords() *passwords {
	p := new(passwords)
	p.Store("ann", "first")
	p.Store("bob", "second")
	return p
}

func (p *passwords) lookUp(user string) (string, bool) {
	p.lookups.Add(1)
	password, ok := p.Load(user)
	if !ok {
		return "", false
	}
	return password.(string), true
}

func withUsers(users func(string) (string, bool)) option {
	return func(c *testConfig) { c.SASL = &zkcompat.SASL{Users: users, GSSAPI: fakeGSSAPI{}} }
}

func TestRevokedSASLLoginClosesIdleConnection(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		revoke func(*passwords)
		logged string
	}{
		"removed user":      {func(p *passwords) { p.Delete("bob") }, "user has been removed"},
		"replaced password": {func(p *passwords) { p.Store("bob", "third") }, "password has been replaced"},
		"panic in Users":    {func(p *passwords) { p.Store("bob", 0) }, "Config.SASL panicked"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachIOMode(t, func(t *testing.T, mode option) {
				users := newPasswords()
				ts := newTestServer(t, mode, withUsers(users.lookUp))
				ann, bob, anonymous, kerberos := ts.connect(), ts.connect(), ts.connect(), ts.connect()
				ann.loginSASL([]byte{}, "ann", "first")
				bob.loginSASL([]byte{}, "bob", "second")
				kerberos.saslToken([]byte("\x60bob"))
				bob.do(ephemeral("/bob"), jute.CodeOK)
				bob.do(get("/bob", true), jute.CodeOK)

				tc.revoke(users)
				bob.expectClosed()
				for _, other := range []*rawClient{ann, anonymous, kerberos} {
					other.do(get("/bob", false), jute.CodeOK)
				}
				log := ts.log.String()
				if !strings.Contains(log, "revoked credentials") || !strings.Contains(log, tc.logged) {
					t.Errorf("log = %q, want a revocation with %q", log, tc.logged)
				}
				if strings.Contains(log, "second") || strings.Contains(log, "third") {
					t.Errorf("log = %q, want no password", log)
				}

				users.Store("bob", "third")
				resumed := ts.resume(bob, 0)
				resumed.loginSASL([]byte{}, "bob", "third")
				resumed.do(get("/bob", true), jute.CodeOK)
				ann.do(set("/bob", "new"), jute.CodeOK)
				resumed.expectEvent(tiers.NodeDataChanged, "/bob")
			})
		})
	}
}

func TestSASLLoginIsComparedWithProvedPassword(t *testing.T) {
	t.Parallel()
	var replaced atomic.Bool // by the login's own lookup
	ts := newTestServer(t, withUsers(func(string) (string, bool) {
		if replaced.Swap(true) {
			return "new", true
		}
		return "old", true
	}))
	stale, current := ts.connect(), ts.connect()
	stale.loginSASL([]byte{}, "bob", "old")
	current.loginSASL([]byte{}, "bob", "new")
	stale.expectClosed()
	current.do(get("/", false), jute.CodeOK)
}

func TestSASLUserIsCheckedOncePerSecondWhileConnected(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		users, pipes := newPasswords(), newPipeListener()
		newTestServer(t, withListener(pipes), withUsers(users.lookUp))
		lookupsInTwoSeconds := func() int32 {
			before := users.lookups.Load()
			<-time.After(2 * time.Second)
			return users.lookups.Load() - before
		}
		<-time.After(time.Second / 2) // avoids the instants of the checks

		clients := []*rawClient{pipes.connect(t), pipes.connect(t), pipes.connect(t)}
		for _, c := range clients {
			c.loginSASL([]byte{}, "bob", "second")
		}
		unfinished := pipes.connect(t)
		unfinished.saslToken([]byte{})
		if got := lookupsInTwoSeconds(); got != 2 {
			t.Errorf("lookups for three connections of one user = %d, want 2", got)
		}

		for _, c := range append(clients, unfinished) {
			c.do(get("/", false), jute.CodeOK)
			c.nc.Close()
		}
		if got := lookupsInTwoSeconds(); got != 0 {
			t.Errorf("lookups after the connections have closed = %d, want 0", got)
		}
	})
}
