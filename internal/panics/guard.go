// Package panics recovers from the panics of application callbacks that check a client's input.
//
// A client that loses its server resends the request to the next one. Without a guard, one request
// that makes a callback panic would therefore crash every process of the cluster in turn.
package panics

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"
)

// logInterval is the minimum time between a guard's log records, because every request may panic.
const logInterval = time.Second

// Guard recovers and logs the panics of one callback. It is safe for concurrent use.
type Guard struct {
	callback string
	log      *slog.Logger

	mu     sync.Mutex
	count  int       // all panics, including those that were not logged; guarded by mu
	logged time.Time // guarded by mu
}

// NewGuard returns a guard for the callback with the given name, such as "Config.SASL".
func NewGuard(callback string, log *slog.Logger) *Guard {
	return &Guard{callback: callback, log: log}
}

// Recover stops a panic, logs its stack, and sets *err unless err is nil. It must be deferred
// directly. The error omits the panic's value, which a remote client may not be allowed to see.
func (g *Guard) Recover(err *error) {
	cause := recover()
	if cause == nil {
		return
	}
	if err != nil {
		*err = fmt.Errorf("%s panicked: see the server's log for the stack", g.callback)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.count++
	if time.Since(g.logged) >= logInterval {
		g.logged = time.Now()
		g.log.Error("recovered from a panic in an application callback", "callback", g.callback,
			"panic", fmt.Sprint(cause), "total", g.count, "stack", string(debug.Stack()))
	}
}
