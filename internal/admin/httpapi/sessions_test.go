package httpapi

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestListingShowsLatestHeartbeat(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		sessions := []api.Session{
			{ID: "0x1", SilentMS: new(int64(9000))}, {ID: "0x2", SilentMS: new(int64(100))},
			{ID: "0x3"}, {ID: "0x4", SilentMS: new(int64(9000))},
		}
		second := time.Now().Add(-time.Second)
		heard := map[tiers.SessionID]time.Time{1: second, 2: second, 3: second}
		applyHeartbeats(sessions, func(id tiers.SessionID) time.Time { return heard[id] })
		for i, want := range []int64{1000, 100, 1000, 9000} {
			if got := *sessions[i].SilentMS; got != want {
				t.Errorf("silence of %s = %d ms, want %d", sessions[i].ID, got, want)
			}
		}
	})
}
