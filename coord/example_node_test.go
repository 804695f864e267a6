package coord_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
)

// openNode starts a cluster of one member with the given znodes, whose values are "1".
func openNode(ctx context.Context, paths ...string) (node *coord.Node, stop func()) {
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		log.Fatal(err)
	}
	node, err = coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	for _, path := range paths {
		if _, err := node.Put(ctx, path, []byte("1")); err != nil {
			log.Fatal(err)
		}
	}
	return node, func() {
		node.Close()
		os.RemoveAll(dir)
	}
}

func ExampleNode_Get() {
	ctx := context.Background()
	node, stop := openNode(ctx, "/jobs/a") // a *coord.Node from coord.Open
	defer stop()

	value, stat, err := node.Get(ctx, "/jobs/a")
	fmt.Printf("%q, version %d, error %v\n", value, stat.Version, err)

	_, _, err = node.Get(ctx, "/jobs/b")
	fmt.Println("missing:", errors.Is(err, strata.ErrNoNode))
	// Output:
	// "1", version 0, error <nil>
	// missing: true
}

// Options give a znode a TTL, or make the write a compare-and-swap.
func ExampleNode_Put() {
	ctx := context.Background()
	node, stop := openNode(ctx) // a *coord.Node from coord.Open
	defer stop()

	ttl := data.TTL(time.Hour)
	stat, err := node.Put(ctx, "/jobs/a", []byte("queued"), ttl) // also creates /jobs
	if err != nil {
		log.Fatal(err)
	}
	for _, worker := range []string{"ann", "bob"} {
		_, err := node.Put(ctx, "/jobs/a", []byte(worker), ttl, data.IfMzxid(stat.Mzxid))
		switch {
		case err == nil:
			fmt.Println(worker, "has the job")
		case errors.Is(err, strata.ErrBadVersion):
			fmt.Println(worker, "is too late")
		default:
			log.Fatal(err)
		}
	}
	// Output:
	// ann has the job
	// bob is too late
}

func ExampleNode_Delete() {
	ctx := context.Background()
	node, stop := openNode(ctx, "/jobs/a", "/jobs/b") // a *coord.Node from coord.Open
	defer stop()

	fmt.Println(node.Delete(ctx, "/jobs/a"))
	fmt.Println(node.Delete(ctx, "/jobs/a", data.MissingOK()))
	fmt.Println("has children:", errors.Is(node.Delete(ctx, "/jobs"), strata.ErrNotEmpty))
	fmt.Println(node.Delete(ctx, "/jobs", data.Recursive()))
	// Output:
	// <nil>
	// <nil>
	// has children: true
	// <nil>
}

func ExampleNode_Children() {
	ctx := context.Background()
	node, stop := openNode(ctx, "/jobs/a", "/jobs/b/result") // a *coord.Node from coord.Open
	defer stop()

	fmt.Println(node.Children(ctx, "/jobs"))
	// Output: [a b] <nil>
}

func ExampleNode_Watch() {
	ctx := context.Background()
	node, stop := openNode(ctx, "/jobs/a") // a *coord.Node from coord.Open
	defer stop()

	for event, err := range node.Watch(ctx, "/jobs", data.Recursive()) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.Kind, event.Path)
		if event.Kind == data.Complete { // the initial state has been delivered
			if err := node.Delete(ctx, "/jobs/a"); err != nil {
				log.Fatal(err)
			}
		}
		if event.Kind == data.Deleted {
			break // an application would stay in the loop
		}
	}
	// Output:
	// present /jobs
	// present /jobs/a
	// complete /jobs
	// deleted /jobs/a
}

// Open returns before the cluster has formed, so wait with a deadline.
func ExampleNode_Ready() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, stop := openNode(ctx) // a *coord.Node from coord.Open
	defer stop()

	if err := node.Ready(ctx); err != nil {
		log.Fatal(err) // includes the reason why the node is not ready
	}
	status := node.Status()
	fmt.Println(status.Member, status.Role, status.Ready)
	// Output: one voter true
}

// An ephemeral znode belongs to a session, and is deleted when that session ends.
func ExampleNode_NewSession() {
	ctx := context.Background()
	node, stop := openNode(ctx) // a *coord.Node from coord.Open
	defer stop()

	session, err := node.NewSession(ctx, 20*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	txn := new(data.Txn).CreateEphemeral("/workers/ann", nil)
	if _, err := txn.Commit(ctx, session); err != nil {
		log.Fatal(err)
	}
	fmt.Println(node.Children(ctx, "/workers"))

	if err := session.Close(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(node.Children(ctx, "/workers"))
	// Output:
	// [ann] <nil>
	// [] <nil>
}
