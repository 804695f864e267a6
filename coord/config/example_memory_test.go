package config_test

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// memNode is an in-memory tree for the examples. Applications use a *coord.Node or an agent.
type memNode struct{ tree tiers.Tier }

func (n memNode) Tier() tiers.Tier { return n.tree }

// This example binds a struct to a znode that does not exist yet, and then updates it atomically.
func Example() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{Histories: 10})
	defer tree.Close()
	node := memNode{tree}

	type Limits struct {
		MaxConns int `json:"max_conns"`
	}
	limits, err := config.Bind(ctx, node, "/config/limits", config.JSON,
		config.WithDefault(Limits{MaxConns: 100}))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer limits.Close()
	fmt.Println(limits.Load().MaxConns)

	err = limits.Because("prepare for the sale").Update(ctx, func(l *Limits) error {
		l.MaxConns *= 2
		return nil
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(limits.Load().MaxConns)
	// Output:
	// 100
	// 200
}

func ExampleRollback() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{Histories: 10})
	defer tree.Close()
	node := memNode{tree}

	for _, value := range []string{"100", "500"} {
		if _, err := config.Put(ctx, node, "/config/limit", []byte(value), ""); err != nil {
			fmt.Println(err)
			return
		}
	}
	number, err := config.Rollback(ctx, node, "/config/limit", 0, "500 overloads the database")
	if err != nil {
		fmt.Println(err)
		return
	}
	value, version, err := config.At(ctx, node, "/config/limit", number)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("version %d is %s: %s\n", version.Number, value, version.Note)
	// Output: version 2 is 100: 500 overloads the database
}
