package simnet

import (
	"context"
	"net"
	"slices"
)

// SetName makes a host name resolve to the given IP addresses. Dial uses the first one.
func (n *Net) SetName(name string, ips ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = slices.Clone(ips)
}

// FailName makes DNS lookups of a name fail until the returned function is called, which must
// happen only once. If calls overlap, lookups fail until all have been undone.
func (n *Net) FailName(name string) (restore func()) {
	add := func(delta int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.failing[name] += delta
	}
	add(1)
	return func() { add(-1) }
}

// LookupHost is like net.Resolver.LookupHost, for the names registered with SetName.
func (h host) LookupHost(_ context.Context, name string) ([]string, error) {
	if net.ParseIP(name) != nil {
		return []string{name}, nil
	}
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if len(h.n.names[name]) == 0 || h.n.failing[name] > 0 {
		return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	return slices.Clone(h.n.names[name]), nil
}

// resolve returns the host to dial. An unregistered name is used as it is, because Host accepts any
// string as an address.
func (h host) resolve(ctx context.Context, name string) (string, error) {
	h.n.mu.Lock()
	_, registered := h.n.names[name]
	h.n.mu.Unlock()
	if !registered {
		return name, nil
	}
	ips, err := h.LookupHost(ctx, name)
	if err != nil {
		return "", err
	}
	return ips[0], nil
}
