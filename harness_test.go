package strata_test

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// client is the API that nodes and agents have in common.
type client interface {
	strata.Client
	Get(context.Context, string) ([]byte, strata.Stat, error)
	Put(context.Context, string, []byte, ...data.Option) (strata.Stat, error)
	Delete(context.Context, string, ...data.Option) error
	Children(context.Context, string) ([]string, error)
	Watch(context.Context, string, ...data.Option) iter.Seq2[data.Event, error]
	Ready(context.Context) error
	Close() error
}

// topology is a cluster of three members, with an application that is not on the leader.
type topology struct {
	*coordtest.Cluster
	kind  string
	index int // the application's node
	app   client
	other *coord.Node
}

// onEachTopology runs test on fake time, with the application on a member, on an agent, and on an
// instance with Role Auto.
func onEachTopology(t *testing.T, test func(*testing.T, *topology)) {
	for _, kind := range []string{"member", "agent", "auto"} {
		t.Run(kind, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { test(t, newTopology(t, kind)) })
		})
	}
}

func newTopology(t *testing.T, kind string) *topology {
	c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
		if kind == "auto" {
			cfg.Role = coord.Auto
		}
	}))
	leader := c.Leader()
	top := &topology{Cluster: c, kind: kind, index: (leader + 1) % 3, other: c.Node(leader)}
	top.app = c.Node(top.index)
	if kind == "agent" {
		top.index = c.AddAgent()
		top.app = c.Agent(top.index)
	}
	return top
}

// must and check are for setup steps. Their panic shows the failing line.
func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func canceledWith(cause error) context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(cause)
	return ctx
}

func within(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}
