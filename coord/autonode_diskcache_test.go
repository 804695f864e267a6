package coord

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A voter or non-voter that restarts while all other instances are down serves the values that it
// last read. It resumes normal operation when they return.
func TestAutoInstanceServesDiskCacheWithoutPeers(t *testing.T) {
	t.Parallel()
	withFleet(t, 9, 3, func(t *testing.T, s *testFleet) {
		s.each(upTo(4), s.start)
		s.awaitVoters(3)
		voters := s.voters()
		agent := slices.IndexFunc(upTo(4), func(i int) bool { return !slices.Contains(voters, i) })
		isolated := []int{agent, voters[0]}
		if _, err := s.node(agent).Put(t.Context(), "/config/a", []byte("1")); err != nil {
			t.Fatal(err)
		}
		for _, i := range isolated { // a readonly route shows other instances' writes with a delay
			until(t, "the instance reads the value", func() bool {
				v, _, err := s.node(i).Get(t.Context(), "/config/a")
				return err == nil && string(v) == "1"
			})
		}
		<-time.After(10 * time.Second)
		s.each(upTo(4), s.kill)
		<-time.After(time.Hour)
		for _, i := range isolated {
			s.start(i)
			began := time.Now()
			v, err := s.node(i).Tier().Read(t.Context(),
				tiers.Query{Path: "/config/a", Want: tiers.WantData})
			if err != nil || string(v.Data) != "1" || v.Staleness < time.Hour {
				t.Errorf("Read at isolated instance %d = %q, staleness %v, %v, want 1, at least 1h stale",
					i, v.Data, v.Staleness, err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err = s.node(i).Put(ctx, "/config/a", []byte("2"))
			cancel()
			if !errors.Is(err, tiers.ErrUnavailable) {
				t.Errorf("Put at isolated instance %d = %v, want ErrUnavailable", i, err)
			}
			if took := time.Since(began); took > 10*time.Second {
				t.Errorf("requests at isolated instance %d took %v, want at most 10s", i, took)
			}
			s.kill(i)
		}
		s.each(upTo(4), s.start)
		s.awaitVoters(3)
		<-time.After(5 * time.Second) // A restarted voter rejects reads until it has caught up.
		if _, err := s.node(agent).Put(t.Context(), "/config/a", []byte("3")); err != nil {
			t.Error(err)
		}
		if v, _, err := s.node(agent).Get(t.Context(), "/config/a"); err != nil || string(v) != "3" {
			t.Errorf("Get after the fleet restarted = %q, %v, want 3", v, err)
		}
		s.expectOneCluster()
	})
}
