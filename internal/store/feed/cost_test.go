package feed

import (
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

func hugeACL() []tiers.ACL {
	return []tiers.ACL{{Who: tiers.Identity{Scheme: "sasl", ID: strings.Repeat("x", 1<<20)}}}
}

func TestBatchSizeIncludesACLs(t *testing.T) {
	changes := slices.Repeat([]tiers.Change{{Path: "/a", ACL: hugeACL()}}, 3)
	if got := len(splitBatches(changes, nil)); got != len(changes) {
		t.Errorf("splitBatches() returned %d batches, want %d", got, len(changes))
	}
}

func TestHistoryLimitsDistinctPreviousACLs(t *testing.T) {
	const changes = 100
	var h History
	shared := access.New(hugeACL())
	for range changes {
		h.Changed(1, "/a", access.New(shared.Entries))
	}
	if limit := maxHistoryACLBytes >> 20; h.n > limit || h.n < limit/2 {
		t.Errorf("the history keeps %d ACLs of 1 MiB, want almost %d", h.n, limit)
	}

	h.Reset(1)
	for range changes {
		h.Changed(2, "/a", shared)
	}
	if h.n != changes {
		t.Errorf("the history keeps %d changes with one ACL, want %d", h.n, changes)
	}
}
