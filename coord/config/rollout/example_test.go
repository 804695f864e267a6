package rollout_test

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
)

// This example deploys a release to 10% of the hosts, and to all others after five minutes
// without errors.
func ExampleBegin() {
	ctx := context.Background()
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: "data", Bind: "127.0.0.1:7400"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()

	sale := release.Release{Name: "sale", Changes: []release.Change{
		{Path: "/config/limits", Value: []byte("max: 500")},
	}}
	_, err = rollout.Begin(ctx, node, sale, rollout.How{
		Stages: []rollout.Stage{{Percent: 10}},
		For:    5 * time.Minute,
		While:  []string{"errors<0.01"}, // a metric registered with config.WithMetric
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	for record, err := range rollout.Follow(ctx, node, "sale") {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(record.State, record.Why)
	}
}

func ExampleParseHow() {
	how, err := rollout.ParseHow([]byte("stage: [ring=canary, 10%]\nfor: 10m\n"))
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(how.Stages, how.For)
	// Output: [ring=canary 10%] 10m0s
}
