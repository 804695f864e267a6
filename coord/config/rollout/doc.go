// Package rollout deploys a configuration release in stages: first to canary hosts, and to all
// hosts once the canaries have proved healthy.
//
//	canaries, err := rollout.ParseStage("10%")
//	record, err := rollout.Begin(ctx, node, sale, rollout.How{
//		Stages:   []rollout.Stage{canaries},  // all other hosts follow
//		Services: []string{"/services/shop"}, // monitor the health of these instances
//		For:      5 * time.Minute,            // bake time of each stage
//	})
//	for record, err := range rollout.Follow(ctx, node, "sale") { ... } // until the rollout ends
//
// The cluster's leader runs the rollout, so the caller need not stay connected. It promotes a stage
// only after canaries have sent healthy heartbeats for the whole bake time. It rolls the release
// back if a canary fails or disappears, or if another client writes one of the values. [Pause],
// [Resume] and [Withdraw] control a rollout manually. Before a canary exits as planned, call
// [Leave] or config.Value.Leave.
//
// Applications take part by reading their values with config.Bind or a config.Reader, and are
// selected by their config.Host. All other clients, including ZooKeeper clients, see the previous
// values until the final commit applies the release everywhere. Until then, a rollback is a single
// write.
//
// Staging, pausing, resuming and withdrawing a release require permission to change all of its
// paths. A staged value has the same readers as the current one. A new znode gets the same ACL as
// in a release without stages.
//
// A percentage is computed from the hosts that are known when its stage starts, and selects at
// least one host for each value. A host that appears later can also become a canary of that stage.
// A stage pauses if it has not passed after twice its bake time. If the bake time is under about 20
// seconds, it pauses after the bake time plus about 20 seconds instead.
package rollout
