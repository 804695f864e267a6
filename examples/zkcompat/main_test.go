//go:build integration || long

package main

import (
	"strings"
	"testing"
)

func TestRunServesZooKeeperClient(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	if !strings.Contains(out.String(), `holds "from go-zookeeper"`) {
		t.Errorf("output = %s, want the value that the client wrote", out.String())
	}
}
