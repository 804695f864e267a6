package peernet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
)

// AdminLocation describes a member's admin listener, so that commands need only the members' peer
// addresses. The exchange is as follows, with sizes in bytes:
//
//	dialer    'W'
//	listener  length (2), URL, ' ', member name
//
// It is not authenticated, because the admin listener has its own users, who may have no credential
// for this port. It grants no access, and the dialer must treat the result as a hint.
type AdminLocation struct {
	Member string
	URL    string // has the bound address, which may be a wildcard; empty without a listener
}

var (
	// ErrNoAdminLocation indicates that the peer does not support LocateAdmin.
	ErrNoAdminLocation = errors.New("the address belongs to a relay or another service")
	// errAnswered indicates that a connection's only request was served during the handshake.
	errAnswered = errors.New("request answered")
)

// LocateAdmin requests the AdminLocation on a new connection to a Port.
func LocateAdmin(ctx context.Context, c net.Conn) (AdminLocation, error) {
	var text string
	err := withHandshakeTimeout(ctx, c, func() (err error) {
		if _, err = c.Write([]byte{byte(locateAdmin)}); err == nil {
			text, err = readText(c)
		}
		return err
	})
	url, member, ok := strings.Cut(text, " ")
	switch {
	case ctx.Err() != nil:
		return AdminLocation{}, fmt.Errorf("no response: %w", ctx.Err())
	case err != nil, !ok, url != "" && !strings.HasPrefix(url, "http"):
		return AdminLocation{}, ErrNoAdminLocation
	}
	return AdminLocation{Member: member, URL: url}, nil
}

// sendAdminLocation serves LocateAdmin, and returns errAnswered on success.
func (p *Port) sendAdminLocation(c net.Conn) error {
	if p.opts.Admin.Member == "" {
		return errors.New("this port has no admin listener to report")
	}
	_, err := c.Write(encodeText(p.opts.Admin.URL + " " + p.opts.Admin.Member))
	return cmp.Or(err, errAnswered)
}
