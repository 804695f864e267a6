package discovery_test

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/discovery"
)

func ExampleRegister() {
	ctx := context.Background()
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: "data", Bind: "127.0.0.1:7400"})
	if err != nil {
		slog.Error("open", "err", err)
		return
	}
	defer node.Close()

	registration, err := discovery.Register(ctx, node, "/services/api", discovery.Instance{
		Addr:  "10.0.0.5:9090",
		Meta:  map[string]string{"zone": "b"},
		Check: discovery.HTTP("/healthz", time.Second),
	})
	if err != nil {
		slog.Error("register", "err", err)
		return
	}
	defer registration.Close()
	<-ctx.Done() // serve
}

func ExampleWatch() {
	ctx := context.Background()
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: "data", Bind: "127.0.0.1:7400"})
	if err != nil {
		slog.Error("open", "err", err)
		return
	}
	defer node.Close()

	api, err := discovery.Watch(ctx, node, "/services/api")
	if err != nil {
		slog.Error("watch", "err", err)
		return
	}
	defer api.Close()
	for range api.Changed() {
		for _, instance := range api.Instances() {
			fmt.Println(instance.Addr, instance.Meta["zone"])
		}
	}
}

// Pick distributes requests over the ready instances, and skips one that is draining.
func ExampleSet_Pick() {
	set := discovery.NewSet([]discovery.Instance{
		{ID: "api-1", Addr: "10.0.0.1:9090"},
		{ID: "api-2", Addr: "10.0.0.2:9090"},
		{ID: "api-3", Addr: "10.0.0.3:9090", State: discovery.Draining},
	})
	requests := make(map[string]int)
	for range 100 {
		instance, err := set.Pick()
		if err != nil {
			fmt.Println(err)
			return
		}
		requests[instance.ID]++
	}
	fmt.Println(requests)
	// Output: map[api-1:50 api-2:50]
}
