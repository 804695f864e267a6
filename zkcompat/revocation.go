package zkcompat

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
)

// loginCheckInterval is how often the server checks the DIGEST-MD5 logins of its connections.
const loginCheckInterval = time.Second

// Reasons for closing a connection that has logged in with DIGEST-MD5.
var (
	errUserRemoved      = errors.New("the SASL user has been removed")
	errPasswordReplaced = errors.New("the SASL user's password has been replaced")
)

// saslCredential is a DIGEST-MD5 user, and the password that a client has proved to know.
type saslCredential struct{ user, password string }

// saslLogins holds the connections that have logged in with DIGEST-MD5. The zero value is ready to
// use, and its methods may be called concurrently.
type saslLogins struct {
	mu    sync.Mutex
	conns map[*conn]saslCredential // guarded by mu
}

func (l *saslLogins) add(c *conn, proved saslCredential) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns == nil {
		l.conns = make(map[*conn]saslCredential)
	}
	l.conns[c] = proved
}

func (l *saslLogins) remove(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
}

func (l *saslLogins) snapshot() map[*conn]saslCredential {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.conns)
}

// followSASLUsers closes the connections whose DIGEST-MD5 login would no longer succeed, until the
// server closes. A check for each request would not suffice, because an idle client still receives
// watch events.
func (s *Server) followSASLUsers() {
	tick := align.NewTicker(loginCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
			s.closeRevokedLogins()
		}
	}
}

// closeRevokedLogins checks each distinct credential once. The connections that it closes receive
// no further reply or event, and their sessions stay alive.
func (s *Server) closeRevokedLogins() {
	results := make(map[saslCredential]error)
	for c, proved := range s.saslLogins.snapshot() {
		err, checked := results[proved]
		if !checked {
			err = s.checkCredential(proved)
			results[proved] = err
		}
		if err == nil {
			continue
		}
		s.saslLogins.remove(c)
		s.cfg.Logger.Warn("audit: closing connection with revoked credentials",
			"address", c.remoteAddr(), "user", proved.user, "session", c.session().String(), "err", err)
		c.abort(err)
	}
}

// checkCredential returns an error unless SASL.Users still has the credential.
func (s *Server) checkCredential(proved saslCredential) (err error) {
	defer s.saslGuard.Recover(&err)
	switch password, ok := s.cfg.SASL.Users(proved.user); {
	case !ok:
		return errUserRemoved
	case password != proved.password:
		return errPasswordReplaced
	}
	return nil
}
