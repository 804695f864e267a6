package server_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/server"
	"github.com/strata-coord/strata/tiers"
)

func ExampleStart() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	srv, err := server.Start(ctx, node, server.Config{
		ZKListen: "127.0.0.1:0", AdminListen: "127.0.0.1:0",
	})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	resp, err := http.Get("http://" + srv.Addrs().Admin.String() + "/healthz")
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	fmt.Println(resp.Status)
	// Output: 200 OK
}

// The server opens and owns the node, and the application serves the admin API under a prefix of
// its own HTTP server.
func ExampleServer_AdminHandler() {
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	srv, err := server.Listen(server.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close() // also closes the node
	cfg := coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"}
	if _, err := srv.OpenNode(context.Background(), cfg); err != nil {
		log.Fatal(err)
	}

	mux := http.NewServeMux()
	mux.Handle("/strata/", http.StripPrefix("/strata", srv.AdminHandler()))

	response := httptest.NewRecorder()
	mux.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/strata/healthz", nil))
	fmt.Print(response.Body)
	// Output: ok
}

// A server reports that its node was closed, as does the node's Done channel.
func ExampleServer_Err() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	srv, err := server.Start(ctx, node, server.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	node.Close()
	<-node.Done()
	<-srv.Done()
	fmt.Println(errors.Is(srv.Err(), tiers.ErrClosed))
	// Output: true
}
