package data_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func ExampleIfMzxid() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}
	stat, err := data.Put(ctx, node, "/job", []byte("first"))
	if err != nil {
		fmt.Println(err)
		return
	}

	// Another client replaces the znode. The new one also has version 0.
	_, err = new(data.Txn).Delete("/job").Put("/job", []byte("second")).Commit(ctx, node)
	fmt.Println(err)

	_, err = data.Put(ctx, node, "/job", []byte("done"), data.IfMzxid(stat.Mzxid))
	fmt.Println(errors.Is(err, tiers.ErrBadVersion))
	// Output:
	// <nil>
	// true
}

func ExampleIfCzxid() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}
	_, mine, err := data.Create(ctx, node, "/job", []byte("queued"))
	if err != nil {
		fmt.Println(err)
		return
	}
	_, err = data.Put(ctx, node, "/job", []byte("running"))
	fmt.Println(err)

	// Delete the znode whatever its value, but not a successor with the same path.
	_, err = new(data.Txn).Delete("/job", data.IfCzxid(mine.Czxid)).Commit(ctx, node)
	fmt.Println(err)
	// Output:
	// <nil>
	// <nil>
}

func ExampleTxn_Do() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}

	for _, owner := range []string{"ann", "bob"} {
		var txn data.Txn
		txn.Check("/frozen", data.IfMissing())
		txn.Get("/owner")
		txn.Put("/owner", []byte(owner))
		txn.Create("/log/change-", []byte(owner), data.Sequential())
		results, err := txn.Do(ctx, node)
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Printf("%v %q %s\n", results[1].Exists(), results[1].Value, results[3].Path)
	}
	// Output:
	// false "" /log/change-0000000000
	// true "ann" /log/change-0000000001
}

func ExampleGetSubtree() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}
	_, err := new(data.Txn).Put("/db/host", []byte("db1")).Put("/db/port", []byte("5432")).
		Commit(ctx, node)
	if err != nil {
		fmt.Println(err)
		return
	}

	subtree, err := data.GetSubtree(ctx, node, "/db")
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, z := range subtree.Znodes {
		fmt.Printf("%s %q\n", z.Path, z.Value)
	}
	// Output:
	// /db ""
	// /db/host "db1"
	// /db/port "5432"
}

func ExampleCreate() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}

	for _, job := range []string{"resize", "encode"} {
		path, _, err := data.Create(ctx, node, "/queue/job-", []byte(job),
			data.Sequential(), data.TTL(time.Hour))
		fmt.Println(path, err)
	}
	// Output:
	// /queue/job-0000000000 <nil>
	// /queue/job-0000000001 <nil>
}
