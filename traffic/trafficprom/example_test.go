package trafficprom_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/trafficprom"
)

// This example exports the requests of an embedded member. agent.Config has the same field.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	metrics := trafficprom.New()
	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics)
	node, err := coord.Open(ctx, coord.Config{
		Name: "one", Dir: dir, Bind: "127.0.0.1:0", Traffic: metrics,
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	if _, err := data.Children(traffic.WithTag(ctx, "checkout"), node, "/"); err != nil {
		log.Fatal(err)
	}
	families, err := registry.Gather()
	if err != nil {
		log.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "strata_traffic_tag_requests_per_second" {
			fmt.Println(f.GetName(), f.Metric[0].Label[0].GetValue())
		}
	}
	// Output: strata_traffic_tag_requests_per_second checkout
}
