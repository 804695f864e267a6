package agentclient

import (
	"sync"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

// loginTable holds the passwords of the digest identities that are in use, and sends them to each
// member that requires them. Passwords are never part of a request, so they cannot reach a relay,
// the Raft log or a version history.
type loginTable struct {
	mu    sync.Mutex             // guards the remaining fields
	users map[protocol.Login]int // number of callers that have not logged out
	link  *protocol.Link         // the latest member connection; nil if it wants no passwords
}

// Login supplies the password of a digest identity to members that require it, until logout is
// called. See coord.Node.Login.
func (c *Client) Login(who tiers.Identity, password string) (logout func()) {
	t, q := &c.logins, protocol.Login{ID: who.ID, Password: password}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(q.ID)+len(q.Password) > protocol.MaxLoginSize ||
		t.users[q] == 0 && len(t.users) >= protocol.MaxLogins {
		return func() {}
	}
	if t.users == nil {
		t.users = make(map[protocol.Login]int)
	}
	t.users[q]++
	if t.users[q] == 1 {
		t.send(q)
	}
	return sync.OnceFunc(func() { t.logout(q) })
}

func (t *loginTable) logout(q protocol.Login) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.users[q]--
	if t.users[q] == 0 {
		delete(t.users, q)
		q.Logout = true
		t.send(q)
	}
}

// attach sends all logins on a new member connection. It must precede the first request there.
func (t *loginTable) attach(l *protocol.Link, w *protocol.Welcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.link = nil
	if w.WantsPasswords {
		t.link = l
	}
	for q := range t.users {
		t.send(q)
	}
}

// send queues q if the member wants it. The caller must hold t.mu.
func (t *loginTable) send(q protocol.Login) {
	if t.link != nil {
		t.link.Send(protocol.Message{Kind: protocol.KindLogin, Size: len(q.ID) + len(q.Password),
			Body: protocol.Values(&q)})
	}
}
