//go:build integration || long

package main

import (
	"strings"
	"testing"
)

func TestRunRejectsStaleFencingToken(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	if !strings.Contains(out.String(), "a write with token 1: users/00: stale fencing token 1") {
		t.Errorf("output = %s, want a rejected write with a stale token", out.String())
	}
}
