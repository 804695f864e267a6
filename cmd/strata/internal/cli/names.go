package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/resolver"
)

// lookupAdvice is the remedy for a name that cannot be resolved.
const lookupAdvice = "check the name and this host's name servers, or use an IP address"

// adminDialTimeout limits one attempt to connect to an admin API, as in http.DefaultTransport.
const adminDialTimeout = 30 * time.Second

// Network returns the system's network, on which an agent shares the lookups of the command that
// ctx belongs to.
func Network(ctx context.Context) peernet.Network {
	if names := resolver.FromContext(ctx); names != nil {
		return peernet.WithResolver(peernet.System(), names)
	}
	return peernet.System()
}

// dialAdmin connects to an admin API or a member, and shares the lookups of the command that ctx
// belongs to.
func dialAdmin(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&resolver.Dialer{Timeout: adminDialTimeout}).DialContext(ctx, network, addr)
	if errors.As(err, new(*net.DNSError)) {
		err = fmt.Errorf("%w: %s", err, lookupAdvice)
	}
	return conn, err
}

// unresolved returns the first lookup error, with its remedy, if the command has looked up all of
// addrs and has found no IP address. Otherwise it returns nil.
func unresolved(ctx context.Context, addrs ...string) (err error) {
	names := resolver.FromContext(ctx)
	if names == nil {
		return nil
	}
	for _, addr := range addrs {
		s := names.Peek((&url.URL{Host: addr}).Hostname())
		if s.Err == nil || len(s.IPs) > 0 {
			return nil
		}
		err = cmp.Or(err, fmt.Errorf("%w: %s", s.Err, lookupAdvice))
	}
	return err
}
