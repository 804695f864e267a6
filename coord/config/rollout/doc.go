// Package rollout gives a release to some hosts first, and to everybody when they do well:
//
//	some, err := rollout.ParseStage("10%")
//	record, err := rollout.Begin(ctx, node, sale, rollout.How{
//		Stages:   []rollout.Stage{some},     // then everybody
//		Services: []string{"/services/shop"}, // whose instances show how the hosts do
//		For:      5 * time.Minute,
//	})
//	for record, err := range rollout.Follow(ctx, node, "sale") { ... } // until it has ended
//
// The cluster's leader runs the rollout, so the caller need not stay connected. It promotes a stage
// only after canaries have sent healthy heartbeats for the whole bake time. It rolls the release
// back if a canary fails or disappears, or if another client writes one of the values.
//
// Programs take part that bind their values with config.Bind, and those that read them with a
// config.Reader to write files: they choose by their host, see config.Host. All others, such as
// ZooKeeper clients, have the former values until the end, when everybody gets the new ones in one
// commit. Until then, going back costs one write.
//
// Staging, pausing, resuming and withdrawing a release require permission to change all of its
// paths. A staged value has the same readers as the current one.
//
// It needs a cluster at level 1.
package rollout
