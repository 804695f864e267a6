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
