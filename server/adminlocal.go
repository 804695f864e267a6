package server

import (
	"cmp"
	"crypto/rand"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/agentconn"
	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// nodeFacts holds what the admin API must know of a node even before that is open.
type nodeFacts struct {
	dir string // empty if the node stores nothing
	// hasCredentials is set if the node sends its clients' requests to members with its own
	// credentials.
	hasCredentials bool
}

// factsOfConfig describes the node that cfg opens. A cluster key alone makes an instance with Role
// Auto a member, and gives its clients no ACL identity.
func factsOfConfig(cfg *coord.Config) nodeFacts {
	return nodeFacts{
		dir: cfg.Dir,
		hasCredentials: cfg.Role == coord.Agent && cfg.KeyFile != "" ||
			(cfg.Role == coord.Agent || cfg.Role == coord.Auto) && cfg.TLS.Cert != "",
	}
}

// factsOfAgentConfig describes the agent that cfg opens.
func factsOfAgentConfig(cfg *agent.Config) nodeFacts {
	return nodeFacts{dir: cfg.Dir, hasCredentials: cfg.TLS != agent.TLS{}}
}

// factsOfNode is like factsOfConfig and factsOfAgentConfig for an open node.
func factsOfNode(node Node) nodeFacts {
	conn := agentconn.Of(node)
	if n, ok := node.(*coord.Node); ok && conn == nil {
		return nodeFacts{dir: n.Disk().Dir}
	}
	if entryOf(node).Cluster != nil { // Role Auto
		cert, _ := conn.CertificateExpiry()
		return nodeFacts{dir: conn.Dir(), hasCredentials: !cert.IsZero()}
	}
	return nodeFacts{dir: conn.Dir(), hasCredentials: conn.HasCredentials()}
}

// localAdmin manages the local admin token; see [AdminConfig].
//
// The token is stored once it exists and can be used: on the admin listener, or through
// [Server.AdminHandler], which the application may call before or after it opens the node.
//
// Commands learn the token's file from a refusal. The server names a copy instead in two cases:
//
//   - The file is missing or incomplete. The data directory may be full, or deleted, and a backup
//     of the member's memory is then the only way to save its data.
//   - There is no admin listener. Commands send a token only to the address that it contains, and
//     only a request reveals the address of the application's HTTP server.
type localAdmin struct {
	// These fields are constant once the admin handler is published.
	token    *localtoken.Token // nil if loopback clients have full access
	addr     netip.AddrPort    // its port is 0 without an admin listener
	required bool              // without a credential, they have only probes and metrics

	mu      sync.Mutex        // guards the fields below, and the assignment of token
	spare   *localtoken.Token // the latest copy, or nil
	usable  bool
	written bool
	closed  bool
}

// issue generates the token for the admin listener l, which may be nil, unless one exists.
func (a *localAdmin) issue(c *Config, l net.Listener, node nodeFacts, log *slog.Logger) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.required = c.Admin.Loopback == "none" || c.Admin.LocalTokenDir != "" ||
		len(c.ZK.EnforceAuthSchemes) > 0 || node.hasCredentials
	if c.Admin.Loopback == "all" || a.token != nil {
		return nil
	}

	a.addr = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
	if l != nil {
		a.addr, a.usable = l.Addr().(*net.TCPAddr).AddrPort(), true
	}
	dir := cmp.Or(c.Admin.LocalTokenDir, node.dir, newTempName())
	if a.token, err = localtoken.New(dir, a.addr); err != nil {
		return err
	}
	a.writeIfUsable(log)
	return nil
}

// newTempName returns the name of a temporary directory. No other user can guess it, so it is
// private once Token.Write has created it.
func newTempName() string { return filepath.Join(os.TempDir(), "strata-"+rand.Text()) }

// mount records that the application serves the admin API.
func (a *localAdmin) mount(log *slog.Logger) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.usable = true
	a.writeIfUsable(log)
}

// writeIfUsable only logs a failure, because the cause may be a full disk. The caller holds a.mu.
func (a *localAdmin) writeIfUsable(log *slog.Logger) {
	if a.token == nil || !a.usable || a.written || a.closed {
		return
	}
	a.written = true
	if err := a.token.Write(); err != nil {
		log.Error("failed to write the local admin token: until a retry succeeds, local commands need a copy in the temporary directory",
			"err", err)
	}
}

// store implements admin.Access.StoreLocalToken.
func (a *localAdmin) store(r *http.Request) (file string) {
	addr, reached := a.addr, a.addr
	if tcp, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok && addr.Port() == 0 {
		reached = tcp.AddrPort()
	}
	dir := filepath.Dir(a.token.File)
	if !a.token.IsStored() {
		dir = newTempName()
	} else if reached == addr {
		return a.token.File
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	spare, err := a.token.Copy(dir, reached)
	if err != nil || a.closed {
		return a.token.File
	}
	if a.spare != nil {
		if a.spare.Value == spare.Value && a.spare.IsStored() {
			return a.spare.File
		}
		_ = a.spare.Remove() // at worst, a private file remains
	}
	a.spare = spare
	if spare.Write() != nil {
		return a.token.File // the failure to write that is logged, and is being retried
	}
	return spare.File
}

// close deletes the token's files.
func (a *localAdmin) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	if a.spare != nil {
		_ = a.spare.Remove()
	}
	if a.written {
		_ = a.token.Remove() // a token that remains on disk is no longer valid
	}
}
