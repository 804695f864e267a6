// Fleet runs 200 identically configured instances of an application, which choose the cluster's
// voters among themselves. It then kills voters one at a time, and shows other instances being
// promoted to replace them.
//
//	go run ./examples/fleet
//
// The instances are spread over 8 processes that simulate hosts, so SIGKILL stops all instances of
// a host together.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if os.Getenv(hostVariable) != "" {
		exit(runHost(ctx, os.Stdin, os.Stdout))
		return
	}
	plan := plan{}
	flag.IntVar(&plan.hosts, "hosts", 8, "number of simulated hosts, each a process")
	flag.IntVar(&plan.each, "each", 25, "number of instances per host")
	flag.IntVar(&plan.kills, "kills", 5, "number of voter hosts to kill")
	flag.Parse()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	exit(run(ctx, plan, os.Stdout))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "fleet:", err)
		os.Exit(1)
	}
}
