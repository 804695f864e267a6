package server_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/server"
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
