// Shardgroup runs one instance of a shard group with eight shards and no secondaries.
//
//	go run ./e2e/shardgroup HOST:PORT,HOST:PORT... PATH NAME
//
// It prints "joined" once the instance is registered, "serving N" when it becomes the primary of a
// shard, and "stopped N" when it loses that role. It leaves the group at the end of stdin.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/shard"
)

func main() {
	if err := run(context.Background(), os.Stdin, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "shardgroup:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, in io.Reader, args []string) error {
	if len(args) != 3 {
		return errors.New("usage: shardgroup MEMBERS PATH NAME")
	}
	cluster, err := agent.Open(ctx, agent.Config{Members: strings.Split(args[0], ",")})
	if err != nil {
		return err
	}
	defer cluster.Close()

	instance, err := shard.Join(ctx, cluster, args[1], shard.Config{
		Spec: shard.Spec{Shards: 8}, Name: args[2], Addr: "127.0.0.1:9",
		Primary: func(ctx context.Context, n int, _ int64, ready func()) {
			ready()
			fmt.Println("serving", n)
			<-ctx.Done()
			fmt.Println("stopped", n)
		},
	})
	if err != nil {
		return err
	}
	defer instance.Close()
	fmt.Println("joined")
	_, err = io.Copy(io.Discard, in)
	return err
}
