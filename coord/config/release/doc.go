// Package release changes several configuration values atomically, and rolls such changes back.
//
//	r := release.Release{Name: "sale", Message: "raise limits", Changes: []release.Change{
//		{Path: "/config/limits", Value: []byte("max: 500")},
//		{Path: "/config/banner", Delete: true},
//	}}
//	plan, err := release.Prepare(ctx, node, r)  // computes the changes without writing
//	record, err := plan.Apply(ctx)              // commits them in one transaction
//	plan, err = release.Undo(ctx, node, "sale") // prepares the rollback
//
// A client that reads from a consistent snapshot, such as config.Group.Snapshot, sees either all of
// a release or none of it. Applying a [Plan] fails with a [ChangedError] if any of its values has
// changed since it was prepared.
//
// The cluster keeps a [Record] of each release, with the version numbers of its paths before and
// after. The values themselves are kept in the history of each path; see tiers.Revision. To deploy
// a release to canaries first, use package rollout.
package release
