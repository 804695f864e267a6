package peernet

import (
	"context"
	"errors"
	"net"
	"time"
)

// legacyTTL is how long dials to an address skip the identity handshake after finding an older
// member there that lacks it. On a slow link, a failed handshake and the fallback together would
// exceed the dial timeout every time.
const legacyTTL = time.Minute

// dialLegacy opens a stream to an older member that lacks the identity handshake, and then asks for
// its identity on a second connection. The order matters: if the address changes owners in between,
// the stream leads to a process that no longer has the address, and is harmless. In the opposite
// order, it would lead to the new owner, whose identity was not checked.
func (p *Port) dialLegacy(ctx context.Context, to target) (net.Conn, error) {
	c, err := p.dial(ctx, to.proto, to.addr)
	if err != nil {
		return nil, err
	}
	peer := Peer{Protocol: to.proto}
	peer.Identity, err = p.opts.Verifier.Probe(ctx, pinHost(to.addr, c))
	if err == nil {
		err = p.verifyListener(peer, to, "")
	}
	if errors.Is(err, ErrNotLegacy) {
		p.legacy.remove(to.addr)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return p.verified.add(c, peer), nil
}

// acceptLegacy checks an inbound stream that did not begin with the identity handshake.
func (p *Port) acceptLegacy(proto Protocol) error {
	if p.opts.Verifier == nil || !proto.CountsTowardQuorum() {
		return nil
	}
	if err := p.awaitVerifier(); err != nil {
		return err
	}
	return p.opts.Verifier.VerifyAnonymous()
}

// pinHost returns the IP address and port that c reached if addr has a DNS name. A second
// connection then reaches the same host, even if the name resolves differently.
func pinHost(addr string, c net.Conn) string {
	if host, _, err := net.SplitHostPort(addr); err == nil && net.ParseIP(host) == nil {
		return c.RemoteAddr().String()
	}
	return addr
}
