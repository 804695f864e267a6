package shard_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/shard"
)

// openExampleNode starts a cluster of one member. An *agent.Agent works the same way.
func openExampleNode() (node *coord.Node, closeNode func()) {
	dir, err := os.MkdirTemp("", "shards")
	if err != nil {
		log.Fatal(err)
	}
	node, err = coord.Open(context.Background(), coord.Config{Name: "one", Dir: dir,
		Bind: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Fatal(err)
	}
	return node, func() { node.Close(); os.RemoveAll(dir) }
}

// awaitStatus polls the group until the condition holds.
func awaitStatus(node *coord.Node, condition func(*shard.Status) bool) *shard.Status {
	for start := time.Now(); ; <-time.After(10 * time.Millisecond) {
		status, err := shard.Inspect(context.Background(), node, "/locks/users")
		if err != nil {
			log.Fatal(err)
		}
		if condition(status) {
			return status
		}
		if time.Since(start) > time.Minute {
			log.Fatalf("timed out with the status %+v", status)
		}
	}
}

// A new primary finds the instance to catch up from.
func ExampleReadPeers() {
	ctx := context.Background()
	node, closeNode := openExampleNode()
	defer closeNode()
	started := make(chan string, 2)
	join := func(addr string) *shard.Instance {
		instance, err := shard.Join(ctx, node, "/locks/users", shard.Config{
			Spec: shard.Spec{Shards: 1}, Addr: addr,
			Replica: func(ctx context.Context, _ int, ready func()) { ready(); <-ctx.Done() },
			Primary: func(ctx context.Context, _ int, _ int64, ready func()) {
				peers, err := shard.ReadPeers(ctx)
				if err != nil {
					shard.Fail(ctx, err)
					return
				}
				action := "starts empty"
				if peers.LastToken != 0 {
					action = "catches up from " + peers.LastPrimary.Addr
				}
				ready()
				started <- addr + " " + action
				<-ctx.Done()
			},
		})
		if err != nil {
			log.Fatal(err)
		}
		return instance
	}
	old := join("10.0.0.5:9090")
	defer old.Close()
	fmt.Println(<-started)
	defer join("10.0.0.6:9090").Close()
	if err := old.Drain(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(<-started)
	// Output:
	// 10.0.0.5:9090 starts empty
	// 10.0.0.6:9090 catches up from 10.0.0.5:9090
}

func ExampleFail() {
	node, closeNode := openExampleNode()
	defer closeNode()
	instance, err := shard.Join(context.Background(), node, "/locks/users", shard.Config{
		Spec: shard.Spec{Shards: 1}, Name: "users-0",
		Replica: func(ctx context.Context, _ int, _ func()) {
			shard.Fail(ctx, errors.New("the snapshot is corrupt"))
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer instance.Close()
	status := awaitStatus(node, func(s *shard.Status) bool { return len(s.Errors) > 0 })
	fmt.Printf("%+v\n", status.Errors[0])
	// Output: {Shard:0 Instance:users-0 Callback:Replica Message:the snapshot is corrupt}
}

func ExampleSetDrained() {
	ctx := context.Background()
	node, closeNode := openExampleNode()
	defer closeNode()
	for _, name := range []string{"users-0", "users-1"} {
		instance, err := shard.Join(ctx, node, "/locks/users",
			shard.Config{Spec: shard.Spec{Shards: 4}, Name: name})
		if err != nil {
			log.Fatal(err)
		}
		defer instance.Close()
	}
	if err := shard.SetDrained(ctx, node, "/locks/users", "users-0", true); err != nil {
		log.Fatal(err)
	}
	status := awaitStatus(node, func(s *shard.Status) bool { return s.Instances[1].Primaries == 4 })
	fmt.Println(status.Instances[1].Name, "is assigned all shards")
	// Output: users-1 is assigned all shards
}

// The shards of an instance stay reserved while it restarts.
func ExampleConfig_restartGrace() {
	node, closeNode := openExampleNode()
	defer closeNode()
	join := func(name string) *shard.Instance {
		instance, err := shard.Join(context.Background(), node, "/locks/users",
			shard.Config{Spec: shard.Spec{Shards: 4}, Name: name, RestartGrace: time.Minute})
		if err != nil {
			log.Fatal(err)
		}
		return instance
	}
	restarting := join("users-0")
	defer join("users-1").Close()
	awaitStatus(node, func(s *shard.Status) bool {
		return len(s.Moves) == 0 && s.Instances[1].Primaries == 2
	})
	restarting.Close()
	in := awaitStatus(node, func(s *shard.Status) bool {
		return s.Instances[0].State != "active"
	}).Instances[0]
	fmt.Println(in.Name, "is", in.State, "and keeps", in.Primaries, "shards")
	defer join("users-0").Close()
	// Output: users-0 is absent and keeps 2 shards
}
