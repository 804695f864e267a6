package data_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// The first Put creates a znode that expires, and each later one renews it.
func ExamplePut_ttl() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	for range 2 {
		stat, err := data.Put(ctx, memNode{tree}, "/workers/a", []byte("idle"), data.TTL(time.Minute))
		fmt.Println(stat.Version, err)
	}
	// Output:
	// 0 <nil>
	// 1 <nil>
}

// A conditional Delete does not remove a value that has changed since it was read.
func ExampleDelete_conditional() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}
	first, _ := data.Put(ctx, node, "/jobs/17", []byte("queued"))
	second, _ := data.Put(ctx, node, "/jobs/17", []byte("running"))

	err := data.Delete(ctx, node, "/jobs/17", data.IfMzxid(first.Mzxid))
	fmt.Println(errors.Is(err, strata.ErrBadVersion))
	fmt.Println(data.Delete(ctx, node, "/jobs/17", data.IfMzxid(second.Mzxid)))
	// Output:
	// true
	// <nil>
}

func TestPutCreatesZnodeWithTTL(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		ctx, node, ttl := t.Context(), seeded.NewCluster(t, 1).Node(0), data.TTL(time.Second)
		_, strong := node.Put(ctx, "/a/put", nil, ttl)
		_, eventual := node.Put(ctx, "/services/put", nil, ttl)
		_, txn := new(data.Txn).Put("/a/txn", nil, ttl).Commit(ctx, node)
		if err := errors.Join(strong, eventual, txn); err != nil {
			t.Fatal(err)
		}
		if _, err := node.Put(ctx, "/a/big", make([]byte, 5<<20), ttl); !errors.Is(err, strata.ErrTooLarge) {
			t.Errorf("Put of a large value with a TTL = %v, want ErrTooLarge", err)
		}
		time.Sleep(2 * time.Minute)
		for _, dir := range []string{"/a", "/services"} {
			if names, err := node.Children(ctx, dir); len(names) > 0 || err != nil {
				t.Errorf("Children(%s) = %v, %v, want none", dir, names, err)
			}
		}
	})
}

func TestRejectedOptionsChangeNothing(t *testing.T) {
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	ctx, node := t.Context(), memNode{tree}
	if _, err := data.Put(ctx, node, "/a/b", nil); err != nil {
		t.Fatal(err)
	}
	_, put := data.Put(ctx, node, "/a/c", nil, data.Sequential())
	_, _, create := data.Create(ctx, node, "/a/c", nil, data.IfVersion(0))
	_, txn := new(data.Txn).Delete("/a/b", data.Recursive()).Commit(ctx, node)
	for i, err := range []error{put, create, txn, data.Delete(ctx, node, "/a/b", data.IfMissing()),
		data.Delete(ctx, node, "/a/b", data.TTL(time.Hour))} {
		if !errors.Is(err, strata.ErrBadArguments) {
			t.Errorf("call %d = %v, want ErrBadArguments", i, err)
		}
	}
	for _, condition := range []data.Condition{data.IfVersion(7), data.IfMzxid(1 << 40)} {
		err := data.Delete(ctx, node, "/a", data.Recursive(), condition)
		if !errors.Is(err, strata.ErrBadVersion) {
			t.Errorf("recursive Delete = %v, want ErrBadVersion", err)
		}
	}
	if names, err := data.Children(ctx, node, "/a"); !slices.Equal(names, []string{"b"}) {
		t.Errorf("Children = %v, %v, want [b]", names, err)
	}
}
