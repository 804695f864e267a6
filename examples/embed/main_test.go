//go:build integration || long

package main

import (
	"strings"
	"testing"
)

func TestRunWritesAndReadsValue(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	if !strings.Contains(out.String(), `/hello holds "all" at version 1`) {
		t.Errorf("output = %s, want /hello at version 1", out.String())
	}
}
