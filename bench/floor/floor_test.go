package floor

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/load"
)

// TestMain runs the echo server if the test binary was started as a helper process.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "drive" {
		if err := mirror(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

func TestEveryLowerBoundWorkloadProducesResult(t *testing.T) {
	for _, kind := range []string{"flush", "echo", "raft", "raft-idle", "map"} {
		spec := load.Spec{Kind: kind, Sessions: 4, Members: 3, Keys: 100, Size: 100,
			Duration: 100 * time.Millisecond, Dir: t.TempDir()}
		if kind == "echo" {
			spec.Sessions = 1
		}
		result := runFloor(t, spec)
		// On a busy machine, a short measurement may complete no operation.
		for result != nil && result.Count == 0 && spec.Duration < 10*time.Second {
			spec.Duration, spec.Dir = 4*spec.Duration, t.TempDir()
			result = runFloor(t, spec)
		}
		if result == nil || result.Count == 0 {
			t.Errorf("%s: result = %+v, want completed operations", kind, result)
		}
	}
	if err := Run(t.Context(), load.Spec{Kind: "none"}, load.NewOut(&bytes.Buffer{})); err == nil {
		t.Error("Run of an unknown workload = nil, want an error")
	}
}

func runFloor(t *testing.T, spec load.Spec) *load.Result {
	t.Helper()
	var b bytes.Buffer
	if err := Run(t.Context(), spec, load.NewOut(&b)); err != nil {
		t.Fatalf("%s: %v", spec.Kind, err)
	}
	var last load.Line
	for dec := json.NewDecoder(&b); dec.More(); {
		if err := dec.Decode(&last); err != nil {
			t.Fatal(err)
		}
	}
	return last.Result
}
