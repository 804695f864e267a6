// Discovery runs four instances of a service, and clients that call it over HTTP, gRPC and DNS. One
// instance hangs, one receives SIGTERM and one receives SIGKILL, yet no call fails. The example
// runs for a few seconds.
//
//	go run ./examples/discovery
//
// instance.go implements the service, and callers.go the three kinds of client.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// service is the znode under which the instances register.
const service = "/services/api"

func main() {
	// The example starts itself as a child process for each instance, with this variable set.
	if name := os.Getenv(nameVariable); name != "" {
		exit(serve(context.Background(), name, os.Getenv(memberVariable), os.Stdin))
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	exit(run(ctx, os.Stdout))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "discovery:", err)
		os.Exit(1)
	}
}
