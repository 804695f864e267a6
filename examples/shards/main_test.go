//go:build integration || long

package main

import (
	"strings"
	"testing"
)

func TestRunReplacesEveryInstance(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	if strings.Count(out.String(), "replaced") != 3 ||
		strings.Contains(out.String(), "\n0 acknowledged") {
		t.Errorf("output = %s, want 3 replaced instances and acknowledged writes", out.String())
	}
}
