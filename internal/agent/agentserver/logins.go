package agentserver

import (
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// logins holds the digest identities whose passwords an agent has sent on one connection. It is
// safe for concurrent use.
type logins struct {
	required bool   // immutable; false for a trusted agent, which may assert any identity
	warn     func() // immutable; reports a denial, whose cause ZooKeeper clients cannot see

	mu     sync.Mutex
	proved map[loginKey]struct{} // guarded by mu
}

// loginKey identifies a digest ID with a fixed size.
type loginKey [sha256.Size]byte

func loginKeyOf(id string) loginKey { return sha256.Sum256([]byte(id)) }

// handle processes a KindLogin frame. It ignores a wrong password and a login beyond the limits,
// so that only the requests with that identity fail.
func (l *logins) handle(f protocol.Frame) error {
	var q protocol.Login
	if err := wire.Unmarshal(f.Body, &q); err != nil {
		return err
	}
	if len(q.ID)+len(q.Password) > protocol.MaxLoginSize || !identity.IsPassword(q.ID, q.Password) {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.proved == nil {
		l.proved = make(map[loginKey]struct{})
	}
	if q.Logout {
		delete(l.proved, loginKeyOf(q.ID))
	} else if len(l.proved) < protocol.MaxLogins {
		l.proved[loginKeyOf(q.ID)] = struct{}{}
	}
	return nil
}

// check returns an error that matches tiers.ErrNoAuth if claims has a digest that is not proved.
func (l *logins) check(claims []protocol.Identity) error {
	if !l.required {
		return nil
	}
	for _, c := range claims {
		if c.Scheme == identity.Digest && !l.has(c.ID) {
			l.warn()
			return fmt.Errorf("%w: the agent has not sent the password of %.100q: in Go, pass the result of config.Digest and the password to the Login method of the agent or node",
				tiers.ErrNoAuth, tiers.Identity{Scheme: c.Scheme, ID: c.ID}.Name())
		}
	}
	return nil
}

func (l *logins) has(id string) bool {
	key := loginKeyOf(id)
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.proved[key]
	return ok
}
