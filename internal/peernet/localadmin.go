package peernet

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// A member with Options.LocalTokenDir recognizes the administrators of its host by their permission
// to read a token file; see package localtoken. Their [Agents] stream starts as follows, with sizes
// in bytes:
//
//	dialer    'L' for LocalAdmin, or 'U' for LocalLogin
//	listener  length (2), name of the token file
//	dialer    length (2), token
//	listener  length (2), reason for the rejection; an empty reason accepts the agent
//
// Other members and relays close the stream, and the dialer then connects without credentials.

var errNoLocalToken = errors.New("no local admin token applies to this connection")

// LocalRole is the purpose for which an agent presents the local admin token.
type LocalRole Protocol

const (
	// NoLocalRole is the role of an agent that has not presented the token.
	NoLocalRole LocalRole = 0
	// LocalAdmin requests the privileges that the member gives to the token.
	LocalAdmin = LocalRole(localAdmin)
	// LocalLogin only passes Options.RefusesAnonymous, for a command that acts as a digest user.
	LocalLogin = LocalRole(localLogin)
)

// WithLocalToken returns a view of n on which DialAgent, if it has no other credentials, presents
// the local admin token of a member on this host, provided that the process can read it.
func WithLocalToken(n Network, role LocalRole) Network { return localAdminNetwork{n, role} }

type localAdminNetwork struct {
	Network

	role LocalRole
}

// LocalRoleOf returns the role of the agent on an accepted stream.
func LocalRoleOf(c net.Conn) LocalRole {
	local, _ := c.(localAdminConn)
	return local.role
}

type localAdminConn struct {
	net.Conn

	role LocalRole
}

// issueLocalToken generates the Port's token, if one is configured. It writes the token only into an
// existing directory, because a member that refuses to start must not create one.
func (p *Port) issueLocalToken() (err error) {
	addr, ok := p.tcp.Addr().(*net.TCPAddr)
	if !ok || p.opts.LocalTokenDir == "" {
		return nil
	}
	if p.localToken, err = localtoken.NewForPeerPort(p.opts.LocalTokenDir, addr.AddrPort()); err != nil {
		return err
	}
	if _, err := os.Stat(p.opts.LocalTokenDir); err == nil {
		p.WriteLocalToken()
	}
	return nil
}

// WriteLocalToken writes the Port's token, unless Open has done so. A failure does not stop the
// member, because the cause may be a full disk.
func (p *Port) WriteLocalToken() {
	if p.localToken == nil {
		return
	}
	p.tokenWritten.Do(func() {
		if err := p.localToken.Write(); err != nil {
			p.log.Error("failed to write the local admin token of the peer port: root's commands are anonymous until a retry succeeds",
				"err", err)
		}
	})
}

// admitLocalAdmin performs the listener's side of the handshake, after the first byte.
func (p *Port) admitLocalAdmin(c net.Conn, role LocalRole) (net.Conn, error) {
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
	return localAdminConn{c, role}, nil
}

// dialWithToken opens an [Agents] stream with the local admin token of the member at addr.
func (n localAdminNetwork) dialWithToken(ctx context.Context, addr string) (net.Conn, error) {
	if isRemote(ctx, n.Network, addr) {
		return nil, errNoLocalToken
	}
	c, err := n.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	err = withHandshakeTimeout(ctx, c, func() error { return presentLocalToken(c, n.role) })
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// isRemote reports whether addr certainly names another host, to which no token can apply.
func isRemote(ctx context.Context, n Network, addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	if !IsSystem(n) || host == "" {
		return false
	}
	ips, _ := LookupHostOf(n)(ctx, host)
	return len(ips) > 0 && !slices.ContainsFunc(ips, func(text string) bool {
		ip, _ := netip.ParseAddr(text)
		return ip.IsUnspecified() || localtoken.IsOwnAddress(ip)
	})
}

func presentLocalToken(c net.Conn, role LocalRole) error {
	if _, err := c.Write([]byte{byte(role)}); err != nil {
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
