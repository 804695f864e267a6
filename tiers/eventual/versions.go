package eventual

import "math"

// wrapVersion reduces a znode's data or ACL version modulo 2³¹, so that 0 follows math.MaxInt32.
// ZooKeeper continues with negative versions instead.
//
// The journals of releases up to 0.6.0 can contain negative versions. Reducing such a version gives
// the one that this release would have written, so all members repair a record in the same way.
func wrapVersion(v int32) int32 { return v & math.MaxInt32 }

// nextVersion returns the version that follows v.
func nextVersion(v int32) int32 { return wrapVersion(v + 1) }

// restoredVersion returns the version of a znode that a restore overwrites. It exceeds both the
// saved and the current version if that is possible, and always differs from the current one.
func restoredVersion(saved, current int32) int32 {
	if saved == math.MaxInt32 {
		return nextVersion(current)
	}
	return nextVersion(max(saved, current))
}
