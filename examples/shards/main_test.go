package main

import (
	"strings"
	"testing"
)

func TestRun(t *testing.T) {
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	if strings.Count(out.String(), "replaced") != 3 ||
		strings.Contains(out.String(), "\n0 acknowledged") {
		t.Errorf("output:\n%s", out.String())
	}
}
