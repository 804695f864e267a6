package datadir

import (
	"errors"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// The top byte of a migrated session's ID is the ID of its ZooKeeper server, which can exceed 127.
func TestLivenessRecordKeepsNegativeSessionIDs(t *testing.T) {
	path, guests := t.TempDir(), []tiers.SessionID{-1 << 62, 3}
	d := mustClaim(t, path, "one")
	if err := errors.Join(d.RecordAlive(guests), d.Close()); err != nil {
		t.Fatal(err)
	}

	again := mustClaim(t, path, "one")
	defer again.Close()
	if !slices.Equal(again.Guests(), guests) {
		t.Errorf("Guests() = %v, want %v", again.Guests(), guests)
	}
}
