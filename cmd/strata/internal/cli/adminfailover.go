package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/resolver"
)

// probeTimeout bounds each of the two steps of trying a member: finding its admin listener, and
// reading its status.
const probeTimeout = 2 * time.Second

// PinMember declares that the command acts on a particular member, so that it must not fail over.
// The client then ignores STRATA_MEMBERS, and accepts only one address in --members.
func (c *AdminClient) PinMember() { c.pinned = true }

func (c *AdminClient) hasTLSDir() bool {
	return flagValue(c.Flags, "tls-dir") != "" || os.Getenv("STRATA_TLS_DIR") != ""
}

// URL returns the base URL of the admin API. With a list of members, the first call chooses one,
// and all requests of the command go there. A failed request is never sent to another member,
// because it may have taken effect.
func (c *AdminClient) URL(ctx context.Context) (_ *url.URL, err error) {
	if c.chosen != nil {
		return c.chosen, nil
	}
	c.viaMembers = c.prefersMembers(ctx)
	if c.viaMembers {
		c.chosen, err = c.chooseMember(ctx)
	} else {
		c.chosen, err = c.configuredURL()
	}
	if cmd := commandOf(ctx); err == nil && cmd.effect == Destroys {
		c.NameCluster(ctx, cmd.stderr)
	}
	return c.chosen, err
}

// NameCluster prints the chosen admin API and, if that responds in time, the member behind it. URL
// must have succeeded.
func (c *AdminClient) NameCluster(ctx context.Context, stderr io.Writer) {
	if c.proxyFor(c.chosen) == nil && !anyListens(ctx, []string{c.chosen.Host}) {
		return // the command is about to fail with this address
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var s admin.Status
	_ = c.Get(ctx, "/v1/status", &s) // the command's own request reports any failure
	address := c.chosen.Redacted()
	if s.Address != "" {
		address = fmt.Sprintf("%s (admin API %s)", Quote(s.Address), address)
	}
	NameCluster(stderr, s.Member, address)
}

// prefersMembers reports whether to use the list of members instead of configuredURL.
func (c *AdminClient) prefersMembers(ctx context.Context) bool {
	switch {
	case c.Flags.Changed("admin"):
		return false
	case c.Flags.Changed("members"):
		return true
	case c.pinned, os.Getenv("STRATA_ADMIN") != "", os.Getenv("STRATA_MEMBERS") == "":
		return false
	}
	if c.hasTLSDir() || !anyListens(ctx, []string{c.defaultHost}) {
		return true
	}
	if commandOf(ctx).effect == Reads {
		return !c.defaultAdminIsInListedCluster(ctx)
	}
	return !c.listedMemberHasDefaultAdmin(ctx)
}

// listedMemberHasDefaultAdmin reports whether the default admin address belongs to a member in
// STRATA_MEMBERS, as in a member's container. The command then uses that address, where the local
// admin token is valid, even if the environment has a certificate for data commands.
func (c *AdminClient) listedMemberHasDefaultAdmin(ctx context.Context) bool {
	members, _ := memberAddresses(c.Flags, c.members) // chooseMember reports an invalid list
	return slices.ContainsFunc(members, func(addr string) bool {
		u, healthy, err := c.probe(ctx, addr)
		return err == nil && (healthy || len(members) == 1) && u.Host == c.defaultHost
	})
}

// chooseMember returns the admin API of the first member that is ready and has a quorum, or else of
// the first that responds.
func (c *AdminClient) chooseMember(ctx context.Context) (*url.URL, error) {
	members, err := memberAddresses(c.Flags, c.members)
	if err != nil {
		return nil, err
	}
	if c.pinned && len(members) > 1 {
		return nil, errors.New("this command acts on one member: pass only its address in --members")
	}
	if err := c.readCredentials(ctx); err != nil {
		return nil, err
	}
	var fallback *url.URL
	var errs []error
	for addr := range resolver.ResolvedFirst(ctx, members, probeTimeout) {
		u, healthy, err := c.probe(ctx, addr)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", addr, err))
		case healthy:
			return u, nil
		default:
			fallback = cmp.Or(fallback, u)
		}
	}
	if fallback == nil {
		return nil, noMemberError(errs)
	}
	return fallback, nil
}

// readCredentials reads the credentials before a probe, because a pipe may take longer than
// probeTimeout.
func (c *AdminClient) readCredentials(ctx context.Context) error {
	_, err := awaitInput(ctx, func() (string, error) {
		if _, err := c.transport(""); err != nil {
			return "", err
		}
		return c.token()
	})
	return err
}

// probe finds the admin API of the member at addr, and checks that it accepts the credentials.
func (c *AdminClient) probe(ctx context.Context, addr string) (u *url.URL, healthy bool, err error) {
	u, name, err := c.locate(ctx, addr)
	if err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	candidate := *c
	candidate.chosen = u
	var s admin.Status
	if err := candidate.Get(ctx, "/v1/status", &s); err != nil {
		return nil, false, err
	}
	// Behind a port mapping, the same port number can belong to another process.
	if cmp.Or(s.Instance, s.Member) != name {
		return nil, false, fmt.Errorf("the admin API at %s belongs to another process: pass the member's with --admin", u.Host)
	}
	return u, s.Ready && !s.ReadOnly && s.Instance == "", nil // a fleet's voters are preferred
}

// locate returns the admin URL and the name of the member at addr. The member's response is not
// authenticated, so it can neither disable TLS to another host, nor select another host unless the
// user's CA verifies that.
func (c *AdminClient) locate(ctx context.Context, addr string) (_ *url.URL, name string, _ error) {
	ctx, cancel := resolver.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := dialAdmin(ctx, "tcp", addr)
	if err != nil {
		return nil, "", err
	}
	defer conn.Close()

	host, hasCA := (&url.URL{Host: addr}).Hostname(), c.tlsFiles().CA != ""
	at, err := peernet.LocateAdmin(ctx, conn)
	if err != nil {
		return nil, "", fmt.Errorf("%w: pass a member's --bind address, or use --admin", err)
	}
	reported, err := url.Parse(at.URL)
	if err != nil || reported.Port() == "" {
		return nil, "", errors.New("the member reports no admin listener: start it with --admin-listen, or use --admin")
	}

	bound, peer := net.ParseIP(reported.Hostname()), conn.RemoteAddr().(*net.TCPAddr).IP
	local := peer.IsLoopback() || peer.Equal(conn.LocalAddr().(*net.TCPAddr).IP)
	switch {
	case bound.IsLoopback() && !local:
		return nil, "", errors.New("the member's admin API listens only on loopback: run this command on its host, or change its --admin-listen")
	case bound.IsUnspecified() && local && !hasCA:
		host = "127.0.0.1" // where the local admin token is valid
	case bound.IsLoopback(), hasCA && bound != nil && !bound.IsUnspecified() && !bound.Equal(peer):
		host = bound.String()
	}

	secure := reported.Scheme == "https" || hasCA
	if isLoopbackHost(host) {
		secure = reported.Scheme == "https" && hasCA
	}
	u := &url.URL{Scheme: "http", Host: net.JoinHostPort(host, reported.Port())}
	if secure {
		u.Scheme = "https"
	}
	return u, at.Member, nil
}
