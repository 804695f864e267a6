package data_test

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func ExampleList() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}
	_, err := new(data.Txn).Put("/users/cem", []byte("guest")).Put("/users/ann", []byte("admin")).
		Put("/users/bob", []byte("editor")).Commit(ctx, node)
	if err != nil {
		fmt.Println(err)
		return
	}

	for z, err := range data.List(ctx, node, "/users", data.WithValues(), data.From("b")) {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(z.Name(), string(z.Value))
	}
	// Output:
	// bob editor
	// cem guest
}

func ExampleEscapeName() {
	name := data.EscapeName("https://example.com/a")
	fmt.Println("/pages/" + name)
	fmt.Println(data.UnescapeName(name))
	// Output:
	// /pages/https:%2F%2Fexample.com%2Fa
	// https://example.com/a <nil>
}
