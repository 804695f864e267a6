package coord_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Without SafeUntil, a lock holder could keep running after the lock was granted to another client.
func TestNewSessionRequiresSafeSessions(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	table := memtier.NewSessions(tier, time.Second, time.Minute)
	defer table.Stop()
	_, err := coord.NewSession(t.Context(), tier, struct{ tiers.Sessions }{table}, time.Second)
	if !errors.Is(err, tiers.ErrBadArguments) || !strings.Contains(err.Error(), "SafeUntil") {
		t.Errorf("NewSession with a table that lacks SafeUntil = %v, want ErrBadArguments", err)
	}
	s, err := coord.NewSession(t.Context(), tier, table, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
}
