package main

import (
	"context"
	"strings"
	"testing"
	"time"
)

// TestQuickstart runs the example, which verifies each of its own steps.
func TestQuickstart(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var out strings.Builder
	if err := run(ctx, &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	if n := strings.Count(out.String(), "KILLED"); n != 2 {
		t.Errorf("%d members were killed, want 2:\n%s", n, out.String())
	}
}
