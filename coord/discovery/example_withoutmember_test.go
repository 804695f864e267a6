package discovery_test

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// application is a minimal discovery.Node, consisting of a tier and a session on it.
type application struct {
	tier  tiers.Tier
	table tiers.SafeSessions

	mu      sync.Mutex
	session *session.Session // guarded by mu
}

func (p *application) Tier() tiers.Tier { return p.tier }

// Session opens a session on first use, and a new one whenever the previous one is lost.
func (p *application) Session(ctx context.Context) (*session.Session, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.session != nil && p.session.Context().Err() == nil {
		return p.session, nil
	}
	s, err := session.Open(ctx, p.tier, p.table, 10*time.Second)
	if err != nil {
		return nil, err
	}
	p.session = s
	return s, nil
}

// This example registers an instance on an in-memory tier. The application is not a cluster member,
// and links neither Raft nor gossip.
func ExampleRegister_withoutMember() {
	ctx := context.Background()
	memory := memtier.New(memtier.Options{})
	defer memory.Close()
	table := memtier.NewSessions(memory, time.Second, time.Minute)
	defer table.Stop()

	p := &application{tier: table.Tier(), table: table}
	registration, err := discovery.Register(ctx, p, "/services/api",
		discovery.Instance{Addr: "10.0.0.5:9090"})
	if err != nil {
		fmt.Println(err)
		return
	}
	api, err := discovery.Watch(ctx, p, "/services/api")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(api.Instances()[0].Addr)

	api.Close()
	if err := registration.Close(); err != nil {
		fmt.Println(err)
	}
	if err := p.session.Close(ctx); err != nil {
		fmt.Println(err)
	}
	// Output: 10.0.0.5:9090
}
