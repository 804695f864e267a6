// Neighbour is a Go instance of a service whose other instances use Spring Cloud. It registers in
// their format and prints the instances that it discovers.
//
//	go run ./e2e/neighbour MEMBER DIR ADDR
//
// MEMBER is a member's --bind address, DIR is the service's znode, and ADDR is the instance's
// address. It prints "finds" and the addresses of all passing instances, initially and after each
// change. It deregisters at the end of stdin.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
)

func main() {
	if err := run(os.Stdin, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "neighbour:", err)
		os.Exit(1)
	}
}

func run(in io.Reader, args []string) (err error) {
	if len(args) != 3 {
		return errors.New("usage: neighbour MEMBER DIR ADDR")
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	node, err := agent.Open(ctx, agent.Config{Members: args[:1]})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	registration, err := discovery.Register(ctx, node, args[1], discovery.Instance{
		Addr: args[2], Zone: "b", Form: discovery.FormSpring,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, registration.Close()) }()
	api, err := discovery.Follow(ctx, node, args[1])
	if err != nil {
		return err
	}
	defer api.Close()
	ended := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, in)
		ended <- err
		cancel()
	}()
	for change := range api.Changes(ctx) {
		var addrs []string
		for i := range change.Set.All() {
			if i.State == discovery.Passing && i.Form == discovery.FormSpring {
				addrs = append(addrs, i.Addr)
			}
		}
		slices.Sort(addrs)
		fmt.Println("finds", strings.Join(addrs, " "))
	}
	return <-ended
}
