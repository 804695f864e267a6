package session_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// An ephemeral znode exists until its session ends. This example uses an in-memory tier; an
// application gets its session from a coord.Node or an agent.Agent.
func Example() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	table := memtier.NewSessions(tree, time.Second, time.Minute)
	defer table.Stop()

	s, err := session.Open(ctx, table.Tier(), table, time.Minute)
	if err != nil {
		log.Fatal(err)
	}
	create := tiers.Op{
		Kind: tiers.OpCreate, Path: "/worker", Mode: tiers.Ephemeral, ACL: tiers.OpenACL,
	}
	_, err = tiers.Do(ctx, s.Tier(), tiers.Txn{Session: s.ID(), Ops: []tiers.Op{create}})
	if err != nil {
		log.Fatal(err)
	}

	if err := s.Close(ctx); err != nil {
		log.Fatal(err)
	}
	_, err = tree.Read(ctx, tiers.Query{Path: "/worker"})
	fmt.Println("context canceled:", s.Context().Err() != nil)
	fmt.Println("znode deleted:", errors.Is(err, tiers.ErrNoNode))
	// Output:
	// context canceled: true
	// znode deleted: true
}
