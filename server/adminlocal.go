package server

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/agent/agentconn"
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

// localAdmin manages the local admin token, and implements admin.LocalToken; see [AdminConfig].
//
// The token is stored once it exists and can be used: on the admin listener, or through
// [Server.AdminHandler], which the application may call before or after it opens the node.
//
// Commands learn the token's file from a refusal. The server names a copy instead in these cases:
//
//   - The node has no directory, or the file is missing or incomplete. The data directory may be
//     full, or deleted, and a backup of the member's memory is then the only way to save its data.
//     The copy is in a temporary directory.
//   - There is no admin listener. Commands send a token only to the address that it contains, and
//     only a request reveals the address of the application's HTTP server.
type localAdmin struct {
	// These fields are constant once the admin handler is published.
	token    *localtoken.Token // nil if loopback clients have full access
	dir      string            // the directory of token; if empty, only copies are stored
	addr     netip.AddrPort    // its port is 0 without an admin listener
	loopback string            // AdminConfig.Loopback, with its default applied

	file atomic.Pointer[string] // the latest result of store

	mu      sync.Mutex        // guards the fields below, and the assignment of token
	spare   *localtoken.Token // the latest copy, or nil
	temp    tokenTempDir
	usable  bool
	written bool
	closed  bool
}

// issue generates the token for the admin listener l, which may be nil, unless one exists.
func (a *localAdmin) issue(c *Config, l net.Listener, node nodeFacts, log *slog.Logger) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.loopback = c.Admin.Loopback
	if c.Admin.LocalTokenDir != "" || len(c.SuperUsers) > 0 || len(c.ZK.EnforceAuthSchemes) > 0 ||
		node.hasCredentials {
		a.loopback = cmp.Or(a.loopback, "none")
	}
	// "all" has no effect while admin users exist, so local commands then need the token.
	mayHaveUsers := c.Admin.UsersFile != "" || c.Admin.CAFile != ""
	if a.loopback == "all" && !mayHaveUsers || a.token != nil {
		return nil
	}

	a.dir = cmp.Or(c.Admin.LocalTokenDir, node.dir)
	a.addr = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
	if l != nil {
		a.addr, a.usable = l.Addr().(*net.TCPAddr).AddrPort(), true
	}
	if a.token, err = localtoken.New(a.dir, a.addr); err != nil {
		return err
	}
	// Admin users end remote access with the token, and a reload can add them at any time.
	if c.Admin.RemoteReads && !mayHaveUsers {
		a.token.AllowNetwork()
	}
	a.writeIfUsable(log)
	return nil
}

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
	if a.dir != "" {
		if err := a.token.Write(); err != nil {
			log.Error("failed to write the local admin token: until a retry succeeds, local commands need a copy in the temporary directory",
				"err", err)
		}
	}
	if _, err := a.store(a.addr); err != nil {
		log.Error("failed to store the local admin token, which local commands need", "err", err)
	}
}

func (a *localAdmin) Matches(token string) bool { return localtoken.IsCopy(token, a.token.Value) }

func (a *localAdmin) File() string {
	if file := a.file.Load(); file != nil {
		return *file
	}
	return ""
}

func (a *localAdmin) Store(r *http.Request) (file string, err error) {
	addr := a.addr
	if tcp, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok && addr.Port() == 0 {
		addr = tcp.AddrPort()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return "", net.ErrClosed
	}
	return a.store(addr)
}

// store returns a file with the token for the listener at addr. The caller holds a.mu.
func (a *localAdmin) store(addr netip.AddrPort) (file string, err error) {
	defer func() { a.file.Store(&file) }()
	if a.dir != "" && a.token.IsStored() {
		if addr == a.addr {
			return a.token.File, nil
		}
		return a.storeCopy(filepath.Dir(a.token.File), addr)
	}

	dir, err := a.temp.ensure()
	if err != nil {
		return "", fmt.Errorf("%w: make that temporary directory writable, or set TMPDIR", err)
	}
	return a.storeCopy(dir, addr)
}

// storeCopy replaces the latest copy of the token, unless it is intact. The caller holds a.mu.
func (a *localAdmin) storeCopy(dir string, addr netip.AddrPort) (file string, err error) {
	spare, err := a.token.Copy(dir, addr)
	if err != nil {
		return "", err
	}
	if a.spare != nil {
		if a.spare.Value == spare.Value && a.spare.IsStored() {
			return a.spare.File, nil
		}
		_ = a.spare.Remove() // at worst, a private file remains
	}
	a.spare = spare
	if err := spare.Write(); err != nil {
		return "", err
	}
	return spare.File, nil
}

// close deletes the token's files.
func (a *localAdmin) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	if a.spare != nil {
		_ = a.spare.Remove()
	}
	a.temp.remove()
	if a.written && a.dir != "" {
		_ = a.token.Remove() // a token that remains on disk is no longer valid
	}
}
