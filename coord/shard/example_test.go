package shard_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/shard"
)

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "shards")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0",
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	key := func(r *http.Request) string { return r.URL.Query().Get("user") }

	// The server joins the group and admits only requests for its own shards.
	server := httptest.NewUnstartedServer(nil)
	defer server.Close()
	instance, err := shard.Join(ctx, node, "/locks/users",
		shard.Config{Spec: shard.Spec{Shards: 16}, Addr: server.Listener.Addr().String()})
	if err != nil {
		log.Fatal(err)
	}
	defer instance.Close()
	server.Config.Handler = instance.Middleware(key,
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			grant, _ := shard.FromContext(r.Context())
			w.Header().Set("Shard", fmt.Sprint(grant.Shard))
		}))
	server.Start()

	// The caller routes by the same key.
	router, err := shard.Follow(ctx, node, "/locks/users")
	if err != nil {
		log.Fatal(err)
	}
	defer router.Close()
	client := &http.Client{Transport: &shard.Transport{Router: router, Key: key}}
	response, err := client.Get("http://users/profile?user=foobar")
	if err != nil {
		log.Fatal(err)
	}
	defer response.Body.Close()
	fmt.Println(response.Status, "from shard", response.Header.Get("Shard"))
	// Output: 200 OK from shard 9
}
