package feature

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
)

func TestRowsHaveDistinctIDs(t *testing.T) {
	seen := make(map[string]bool)
	for _, row := range Rows {
		if seen[row.ID()] {
			t.Errorf("two rows have the ID %s", row.ID())
		}
		seen[row.ID()] = true
	}
}

func TestRunFailsIfAnOperationReturnsNothing(t *testing.T) {
	// The client confirms the workload's data, but its measured operations do no work.
	open := func(_ context.Context, i Interface, _ Spec) (*Client, error) {
		c := &Client{
			Put:       func(string, string) error { return nil },
			PutAll:    func([]string, string) error { return nil },
			Get:       func(string) (string, error) { return stored, nil },
			List:      func(string) ([]string, error) { return nil, nil },
			ListTree:  func(string) (string, error) { return "", nil },
			Increment: func(string) (int64, error) { return 1, nil },
		}
		if i == HTTP {
			c.Get = func(string) (string, error) { return "", nil }
		}
		return c, nil
	}
	for row, want := range map[string]string{
		"http-get":   `got ""`,
		"go-list":    "number of listed values",
		"command-ls": "number of printed keys",
		"go-counter": "sum",
	} {
		spec, _ := json.Marshal(Spec{Row: row, Size: valueSize, Quick: true})
		err := Run(t.Context(), string(spec), open, io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want one that contains %q", row, err, want)
		}
	}
}

func TestSummaryHasMediansAndSpread(t *testing.T) {
	sample := func(servers, client, latency float64) Result {
		return Result{Servers: servers, Client: client, Latency: latency}
	}
	for name, test := range map[string]struct {
		samples   []Result
		want      Result
		needsMore bool
	}{
		"one": {
			[]Result{sample(3, 1, 5)},
			Result{Servers: 3, Client: 1, Latency: 5, Samples: 1}, true,
		},
		"two that agree": {
			[]Result{sample(14, 3, 2), sample(14, 1, 4)},
			Result{Servers: 14, Client: 2, Latency: 3, Samples: 2, Spread: 0.0625}, false,
		},
		"two that differ": {
			[]Result{sample(3, 0, 2), sample(5, 0, 2)},
			Result{Servers: 4, Latency: 2, Samples: 2, Spread: 0.25}, true,
		},
		"three with an outlier": {
			[]Result{sample(3, 0, 2), sample(11, 0, 1), sample(3, 1, 9)},
			Result{Servers: 3, Client: 1, Latency: 2, Samples: 3, Spread: 1}, false,
		},
	} {
		if got := summarize(test.samples); got != test.want {
			t.Errorf("%s: summary = %+v, want %+v", name, got, test.want)
		}
		if got := needsSample(test.samples); got != test.needsMore {
			t.Errorf("%s: needsSample = %v, want %v", name, got, test.needsMore)
		}
	}
}
