package discovery

import (
	"slices"
	"testing"
	"time"
)

func TestBetween(t *testing.T) {
	answers := []time.Duration{1, 2, 3, 4, 5}
	echoes := []time.Duration{1, quickEcho, quickEcho + 1, 1, 1}
	if got := between(answers, echoes); !slices.Equal(got, []time.Duration{2, 5}) {
		t.Errorf("%v", got)
	}
}
