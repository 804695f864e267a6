package overload

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	api "github.com/strata-coord/strata"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/discovery/driver/service"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
)

// strataLibrary implements service.Library with a member of a fleet, or with a Go client.
type strataLibrary struct {
	io.Closer
	client api.Client
	state  func() service.State
}

// OpenLibrary is the service.Opener of the benchmark's own binary. It keeps Strata's defaults.
func OpenLibrary(ctx context.Context, spec service.Spec) (service.Library, error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	file := func(name string) string { return filepath.Join(spec.TLSDir, name) }
	if !spec.IsMember() {
		a, err := agent.Open(ctx, agent.Config{
			Members: []string{spec.Peers[spec.Index%len(spec.Peers)]}, Logger: log,
			TLS: agent.TLS{Cert: file("cert.pem"), Key: file("key.pem"), CA: file("ca.pem")},
		})
		state := func() service.State { return service.State{Ready: a.ReadyErr() == nil} }
		return strataLibrary{a, a, state}, err
	}

	node, err := coord.Open(ctx, coord.Config{
		Role: coord.Auto, Name: spec.Name, Dir: spec.Dir, Logger: log,
		Bind: spec.Peers[spec.Index], Join: spec.Peers, KeyFile: file("strata.key"),
		TLS: coord.TLS{Cert: file("cert.pem"), Key: file("key.pem"), CA: file("ca.pem")},
	})
	state := func() service.State {
		s := node.Status()
		leader := s.RaftState == "leader"
		isMember := leader || s.RaftState == "follower"
		return service.State{Ready: isMember && node.QuorumErr() == nil, Leader: leader, Term: int(s.Term)}
	}
	return strataLibrary{node, node, state}, err
}

func (l strataLibrary) State() service.State { return l.state() }

func (l strataLibrary) Put(ctx context.Context, path string, value []byte) error {
	_, err := data.Put(ctx, l.client, path, value)
	return err
}

func (l strataLibrary) Get(ctx context.Context, path string) (int64, error) {
	_, stat, err := data.Get(ctx, l.client, path)
	if errors.Is(err, api.ErrNoNode) {
		return 0, nil
	}
	return int64(stat.Czxid), err
}

func (l strataLibrary) Lock(ctx context.Context, path string) (<-chan struct{}, func(context.Context) error, error) {
	held, err := lock.New(l.client, path).Acquire(ctx)
	if err != nil {
		return nil, nil, err
	}
	return held.Context().Done(), held.Release, nil
}

func (l strataLibrary) Register(ctx context.Context, name, addr string) error {
	_, err := discovery.Register(ctx, l.client, service.Registry, discovery.Instance{ID: name, Addr: addr})
	return err
}
