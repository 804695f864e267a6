// Package goclient implements the overload scenario's client with Strata's Go API. It must also
// compile against the previous release, whose clients take part in the rolling upgrade.
package goclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
)

// Open is a burst.Opener. The agent gets the address of one member, and discovers the others.
func Open(ctx context.Context, spec burst.Spec, i int, report func(error)) (burst.Client, error) {
	warnings := slog.NewTextHandler(rejectionLog(report), &slog.HandlerOptions{Level: slog.LevelWarn})
	cfg := agent.Config{
		Members:        []string{spec.Servers[i%len(spec.Servers)]},
		SessionTimeout: burst.SessionTimeout,
		Logger:         slog.New(warnings),
		Network:        sourceNetwork{net.IPv4(127, 1, byte(i/250), byte(1+i%250))},
	}
	if dir := spec.TLSDir; dir != "" {
		cfg.TLS = agent.TLS{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "cert.pem"),
			Key: filepath.Join(dir, "key.pem")}
	}
	a, err := agent.Open(ctx, cfg)
	if errors.Is(err, agent.ErrRefused) {
		err = fmt.Errorf("%w: %w", burst.ErrRejected, err)
	}
	return client{a}, err
}

// rejectionLog reports rejected credentials, which an agent only logs once Open has returned.
type rejectionLog func(error)

func (report rejectionLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("rejected this agent's credentials")) {
		report(fmt.Errorf("%w: %s", burst.ErrRejected, line))
	}
	return len(line), nil
}

// sourceNetwork dials from its own loopback address, so that the members see many hosts.
type sourceNetwork struct{ ip net.IP }

func (sourceNetwork) Listen(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

func (sourceNetwork) ListenPacket(string) (net.PacketConn, error) { return nil, errors.ErrUnsupported }

func (n sourceNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: n.ip}}
	return dialer.DialContext(ctx, "tcp", addr)
}

type client struct{ agent *agent.Agent }

func (c client) Connected() bool { return c.agent.ReadyErr() == nil }

func (c client) OpenSession(ctx context.Context) (<-chan struct{}, error) {
	s, err := c.agent.Session(ctx)
	if err != nil {
		return nil, err
	}
	return s.Context().Done(), nil
}

func (c client) Lock(ctx context.Context, path string) (<-chan struct{}, error) {
	held, err := lock.New(c.agent, path).Acquire(ctx)
	if err != nil {
		return nil, err
	}
	return held.Context().Done(), nil
}

func (c client) Watch(ctx context.Context, path string) error {
	_, err := config.Bind[string](ctx, c.agent, path, config.JSON)
	return err
}

func (c client) Put(ctx context.Context, path string, value []byte) error {
	_, err := c.agent.Put(ctx, path, value)
	return err
}

func (c client) ReadSubtree(ctx context.Context, path string, count func(int)) error {
	subtree, err := data.GetSubtree(ctx, c.agent, path)
	if err != nil {
		return err
	}
	count(len(subtree.Znodes) - 1) // without the root
	return nil
}
