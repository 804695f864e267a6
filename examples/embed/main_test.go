//go:build integration || long

package main

import (
	"strings"
	"testing"
)

func TestServiceStartsWithItsConfigurationInOutage(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	for _, want := range []string{"quorum lost: true", "GET /: good morning", "may be stale"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("output = %s, want %q", out.String(), want)
		}
	}
}
