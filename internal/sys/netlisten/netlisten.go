// Package netlisten binds TCP addresses, with errors that name the setting and a remedy.
package netlisten

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"syscall"

	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/sys/errno"
)

// Listen opens a TCP listener with the options in c. All of Strata's listeners use it, because it
// disables Multipath TCP, which Go enables by default: kernels such as Linux 5.15 reject
// TCP_NODELAY and TCP_USER_TIMEOUT on MPTCP sockets. It resolves a name with the Resolver of ctx,
// if there is one.
func Listen(ctx context.Context, c net.ListenConfig, addr string) (_ net.Listener, err error) {
	if names := resolver.FromContext(ctx); names != nil {
		if addr, err = names.ListenAddress(ctx, addr); err != nil {
			return nil, err
		}
	}
	c.SetMultipathTCP(false)
	return c.Listen(ctx, "tcp", addr)
}

// TCP listens on addr, the value of the named flag or field. It returns nil if addr is empty.
func TCP(flag, addr string) (net.Listener, error) {
	return listenWith(net.ListenConfig{}, flag, addr)
}

// TCPWithoutKeepAlive is like TCP, but saves the four system calls per connection that enable
// keep-alives. Session and handshake timeouts already detect dead ZooKeeper clients.
func TCPWithoutKeepAlive(flag, addr string) (net.Listener, error) {
	return listenWith(net.ListenConfig{KeepAlive: -1}, flag, addr)
}

func listenWith(c net.ListenConfig, flag, addr string) (net.Listener, error) {
	if addr == "" {
		return nil, nil
	}
	l, err := Listen(context.Background(), c, addr)
	if err != nil {
		return nil, Explain(flag, addr, err)
	}
	return l, nil
}

// Explain adds the name of the setting and a remedy to an error from listening on addr.
func Explain(flag, addr string, err error) error {
	switch {
	case errno.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%s %s: the address is in use: stop the process that listens on it (possibly another Strata or ZooKeeper server), or choose another with %s",
			flag, addr, flag)
	case errno.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%s %s: this machine has no such address: choose a local address with %s",
			flag, addr, flag)
	case errno.Is(err, syscall.EACCES) && runtime.GOOS == "windows":
		return fmt.Errorf("%s %s: not permitted: Windows or another process has reserved the port: choose another with %s",
			flag, addr, flag)
	case errno.Is(err, syscall.EACCES):
		return fmt.Errorf("%s %s: not permitted: choose a port above 1023 with %s", flag,
			addr, flag)
	}
	return fmt.Errorf("%s %s: %w", flag, addr, err)
}

// CheckFree fails if addr cannot be bound now.
func CheckFree(flag, addr string) error {
	l, err := TCP(flag, addr)
	if err != nil {
		return err
	}
	return l.Close()
}

// HostOf returns the host of HOST:PORT. It fails if the port is missing or invalid.
func HostOf(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	return host, err
}
