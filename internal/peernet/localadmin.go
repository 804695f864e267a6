package peernet

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"

	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// A member with Options.LocalTokenDir recognizes the administrators of its host by their permission
// to read a token file; see package localtoken. Their [Agents] stream starts as follows, with sizes
// in bytes:
//
//	dialer    'L'
//	listener  length (2), name of the token file
//	dialer    length (2), token
//	listener  length (2), reason for the rejection; an empty reason accepts the agent
//
// Other members and relays close the stream, and the dialer then connects without credentials.

var errNoLocalToken = errors.New("no local admin token applies to this connection")

// AsLocalAdmin returns a view of n on which DialAgent, if it has no other credentials, presents the
// local admin token of a member on this host, provided that the process can read it.
func AsLocalAdmin(n Network) Network { return localAdminNetwork{n} }

type localAdminNetwork struct{ Network }

// IsLocalAdmin reports whether the agent on an accepted stream has presented the local admin token.
func IsLocalAdmin(c net.Conn) bool {
	_, ok := c.(localAdminConn)
	return ok
}

type localAdminConn struct{ net.Conn }

// issueLocalToken writes the Port's token, if one is configured. A failure does not stop the
// member, because the cause may be a full disk.
func (p *Port) issueLocalToken() {
	addr, ok := p.tcp.Addr().(*net.TCPAddr)
	if !ok || p.opts.LocalTokenDir == "" {
		return
	}
	token, err := localtoken.NewForPeerPort(p.opts.LocalTokenDir, addr.AddrPort())
	if err == nil {
		p.localToken, err = token, token.Write()
	}
	if err != nil {
		p.log.Error("failed to write the local admin token of the peer port: ACLs apply to root's commands until a retry succeeds",
			"err", err)
	}
}

// admitLocalAdmin performs the listener's side of the handshake, after the first byte.
func (p *Port) admitLocalAdmin(c net.Conn) (net.Conn, error) {
	if p.localToken == nil || Relayed(c) {
		return nil, errNoLocalToken
	}
	if _, err := c.Write(encodeText(p.localToken.File)); err != nil {
		return nil, err
	}
	token, err := readToken(c)
	if err != nil {
		return nil, err
	}
	if subtle.ConstantTimeCompare([]byte(token), []byte(p.localToken.Value)) != 1 {
		refuse(c, encodeText(unknownToken))
		return nil, fmt.Errorf("%w: %s", errAgent, unknownToken)
	}
	return localAdminConn{c}, nil
}

// dialLocalAdmin opens an [Agents] stream with the local admin token of the member at addr.
func dialLocalAdmin(ctx context.Context, n Network, addr string) (net.Conn, error) {
	if reachable(ctx, n, addr) {
		return nil, errNoLocalToken
	}
	c, err := n.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if err := withHandshakeTimeout(ctx, c, func() error { return presentLocalToken(c) }); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func presentLocalToken(c net.Conn) error {
	if _, err := c.Write([]byte{byte(localAdmin)}); err != nil {
		return err
	}
	file, err := readText(c)
	if err != nil {
		return err
	}
	token, err := localtoken.Read(file)
	if err != nil {
		return err
	}
	// Any local process can name the file, so send the token only to the listener that issued it.
	if peer, ok := c.RemoteAddr().(*net.TCPAddr); !ok || !token.IsFor(peer.AddrPort()) {
		return errNoLocalToken
	}
	if _, err := c.Write(encodeText(token.Value)); err != nil {
		return err
	}
	return readAcceptance(c)
}
