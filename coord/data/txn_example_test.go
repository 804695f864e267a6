package data_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func ExampleTxn() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}
	stat, err := data.Put(ctx, node, "/jobs/pending/17", []byte("resize"))
	if err != nil {
		fmt.Println(err)
		return
	}

	var txn data.Txn
	txn.Put("/jobs/done/17", []byte("ok"))
	txn.Delete("/jobs/pending/17", data.IfVersion(stat.Version))
	_, err = txn.Commit(ctx, node)
	fmt.Println(err)

	_, err = txn.Commit(ctx, node) // the job is no longer pending
	if failed, ok := errors.AsType[*data.TxnError](err); ok {
		fmt.Println(failed.Index, failed.Err)
	}
	// Output:
	// <nil>
	// 1 delete /jobs/pending/17: znode does not exist
}

func ExampleUpdate() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}

	for _, name := range []string{"ann", "bob"} {
		_, err := data.Update(ctx, node, "/users", func(old []byte, exists bool) ([]byte, error) {
			if exists {
				old = append(old, ',')
			}
			return append(old, name...), nil
		})
		if err != nil {
			fmt.Println(err)
		}
	}
	value, _, err := data.Get(ctx, node, "/users")
	fmt.Printf("%s %v\n", value, err)
	// Output:
	// ann,bob <nil>
}
