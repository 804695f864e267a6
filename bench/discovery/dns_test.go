package discovery

import (
	"slices"
	"testing"
	"time"
)

func TestBetweenFastEchoesDropsDisturbedQueries(t *testing.T) {
	responses := []time.Duration{1, 2, 3, 4, 5}
	echoes := []time.Duration{1, fastEcho, fastEcho + 1, 1, 1}
	if got := betweenFastEchoes(responses, echoes); !slices.Equal(got, []time.Duration{2, 5}) {
		t.Errorf("betweenFastEchoes = %v, want [2ns 5ns]", got)
	}
}
