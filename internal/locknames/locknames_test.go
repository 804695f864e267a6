package locknames

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestOnlyNamesOfLockRecipesMatch(t *testing.T) {
	const (
		hex     = "0f8fad5bd9cb469fa16570867728950e"
		curator = "_c_0f8fad5b-d9cb-469f-a165-70867728950e-"
	)
	for want, names := range map[bool][]string{
		true: {
			curator + "lock-", curator + "latch-", curator + "lease-", curator + "__READ__",
			curator + "__WRIT__", hex + "__lock__", hex + "__rlock__", "_c_" + hex + "-lock-",
			"lock-", hex + "-write-", "n_", "guid-n_", "x-72057594037927937-", "x--72057594037-",
			"x-01000000000a0001-", "lock-" + hex + "-", "read-" + hex + "-", "candidate-" + hex + "-",
		},
		false: {
			"", "block-", "clock-", "release-", "car-lease-", "thread-", "member_", "json_", "x-ray-",
			curator, curator + "block-", curator + "member_", "worker-" + hex + "-", "lock-/host-",
		},
	} {
		for _, name := range names {
			if got := MatchCreate("/a/"+name, tiers.EphemeralSequential); got != want {
				t.Errorf("MatchCreate(%q) = %v, want %v", name, got, want)
			}
			path := "/a/" + name + "0000000001"
			if got := MatchEphemeral(path, func(string) bool { return false }); got != want {
				t.Errorf("MatchEphemeral(%q) = %v, want %v", path, got, want)
			}
		}
	}
}

func TestPersistentZnodesMatchOnlyUnambiguousMarkers(t *testing.T) {
	for path, want := range map[string]bool{"/a/1__lock__": true, "/a/lease-": false} {
		if got := MatchCreate(path, tiers.PersistentSequential); got != want {
			t.Errorf("MatchCreate(%q) = %v, want %v", path, got, want)
		}
	}
}

func TestTakenEntryOfLockingQueueMatches(t *testing.T) {
	for directory, want := range map[string]bool{"/q/taken": true, "/q/entries": false} {
		if got := MatchCreate(directory+"/entry-100-0000001002", tiers.Ephemeral); got != want {
			t.Errorf("MatchCreate in %s = %v, want %v", directory, got, want)
		}
	}
}

func TestOnlyPersistentItemsOfQueueRecipesMatch(t *testing.T) {
	for want, names := range map[bool][]string{
		true: {"entry-100-", "entry-000-", "qn-"},
		false: {
			"", "entry-", "entry-10-", "sentry-100-", "queue", "my-queue-", "queue-worker-", "queue-8080-",
			"queue-|", "fqn-", "member_", "queue-/host-",
		},
	} {
		for _, name := range names {
			path := "/a/" + name
			if got := MatchCreate(path, tiers.PersistentSequential); got != want {
				t.Errorf("MatchCreate(%q) = %v, want %v", path, got, want)
			}
			if got := MatchQueueItem(path + "0000000001"); got != want {
				t.Errorf("MatchQueueItem(%q with a number) = %v, want %v", path, got, want)
			}
			if MatchQueueItem(path) {
				t.Errorf("MatchQueueItem(%q) = true, want false without a number", path)
			}
			for _, mode := range []tiers.CreateMode{tiers.EphemeralSequential, tiers.Persistent} {
				if MatchCreate(path, mode) {
					t.Errorf("MatchCreate(%q, %v) = true, want false", path, mode)
				}
			}
		}
	}
}

func TestItemsOfDistributedQueueMatchOnlyOnceStored(t *testing.T) {
	for _, name := range []string{
		"queue-", "queue-100000005", "queue-0FFFFFFFF", "queue-|job 7|", "queue-||", "queue-|1A0F3C2B9D1|",
	} {
		path := "/a/" + name
		if MatchCreate(path, tiers.PersistentSequential) {
			t.Errorf("MatchCreate(%q) = true, want false", path)
		}
		if !MatchQueueItem(path + "0000000001") {
			t.Errorf("MatchQueueItem(%q with a number) = false, want true", path)
		}
	}
}
