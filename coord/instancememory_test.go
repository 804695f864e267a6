package coord

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// An instance that starts while all others are gone has what its program read last, with a vote or
// without one. It goes on with the others when they are back.
func TestInstanceStartsAlone(t *testing.T) {
	inFleet(t, 9, 3, func(t *testing.T, s *fleetSim) {
		s.each(upTo(4), s.start)
		s.rests(3)
		voters := s.voters()
		agent := slices.IndexFunc(upTo(4), func(i int) bool { return !slices.Contains(voters, i) })
		alone := []int{agent, voters[0]}
		if _, err := s.node(agent).Put(t.Context(), "/config/a", []byte("1")); err != nil {
			t.Fatal(err)
		}
		for _, i := range alone {
			if v, _, err := s.node(i).Get(t.Context(), "/config/a"); err != nil || string(v) != "1" {
				t.Fatalf("%d reads %q, %v", i, v, err)
			}
		}
		<-time.After(10 * time.Second)
		s.each(upTo(4), s.kill)
		<-time.After(time.Hour)
		for _, i := range alone {
			s.start(i)
			begun := time.Now()
			v, err := s.node(i).Tier().Read(t.Context(),
				tiers.Query{Path: "/config/a", Want: tiers.WantData})
			if err != nil || string(v.Data) != "1" || v.Staleness < time.Hour {
				t.Errorf("%d alone: %q, %v old, %v", i, v.Data, v.Staleness, err)
			}
			_, err = s.node(i).Put(t.Context(), "/config/a", []byte("2"))
			if !errors.Is(err, tiers.ErrUnavailable) {
				t.Errorf("%d writes alone: %v", i, err)
			}
			if took := time.Since(begun); took > 10*time.Second {
				t.Errorf("%d alone: it took %v", i, took)
			}
			s.kill(i)
		}
		s.each(upTo(4), s.start)
		s.rests(3)
		<-time.After(5 * time.Second) // A restarted voter rejects reads until it has caught up.
		if _, err := s.node(agent).Put(t.Context(), "/config/a", []byte("3")); err != nil {
			t.Error(err)
		}
		if v, _, err := s.node(agent).Get(t.Context(), "/config/a"); err != nil || string(v) != "3" {
			t.Errorf("with the others: %q, %v", v, err)
		}
		s.oneCluster()
	})
}
