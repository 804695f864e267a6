package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// TestSeedDeterminesRun compiles a part of the standard library with the overlay, which needs a Go
// version to which the edits apply.
func TestSeedDeterminesRun(t *testing.T) {
	longtest.Require(t)
	checkout, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	b, err := newBuilder(t.Context(), checkout, t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	binary, err := b.testBinary(t.Context(), "./internal/testkit/replay/testdata/program")
	if err != nil {
		t.Fatal(err)
	}
	execute := func(t *testing.T, test string, r run) result {
		t.Helper()
		r.binary, r.maxPause = binary, defaultMaxPause
		r.search = search{name: "program", tests: []string{test}}
		res, err := r.execute(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return res
	}

	t.Run("tracing and logging keep the digest", func(t *testing.T) {
		seeds := make(map[string]uint64) // by digest
		for seed := uint64(1); seed <= 5; seed++ {
			want := execute(t, "TestChoices", run{seed: seed})
			if want.failure != nil {
				t.Fatalf("seed %d: %v\n%s", seed, want.failure, want.output)
			}
			if other, exists := seeds[want.digest]; exists {
				t.Errorf("seeds %d and %d have the same digest", other, seed)
			}
			seeds[want.digest] = seed
			for name, r := range map[string]run{
				"repeated": {seed: seed},
				"traced":   {seed: seed, trace: true},
				"logging":  {seed: seed, testFlags: []string{"-noisy"}},
			} {
				if got := execute(t, "TestChoices", r); got.digest != want.digest {
					t.Errorf("digest of the %s run of seed %d = %s, want %s", name, seed, got.digest, want.digest)
				}
			}
		}
	})
	t.Run("a race is found and repeated", func(t *testing.T) {
		first := execute(t, "TestLostUpdate", run{seed: 1})
		if !strings.Contains(first.output, "panic: counter = ") {
			t.Fatalf("output = %s, want a lost update", first.output)
		}
		if !digestLine.MatchString(first.output) {
			t.Errorf("output = %s, want the runtime's digest despite the panic", first.output)
		}
		if second := execute(t, "TestLostUpdate", run{seed: 1}); second.digest != first.digest {
			t.Errorf("digest of the second run = %s, want %s", second.digest, first.digest)
		}
	})
	t.Run("pauses end before Wait returns and the bubble ends", func(t *testing.T) {
		for seed := uint64(1); seed <= 5; seed++ {
			if res := execute(t, "TestQuiescence", run{seed: seed}); res.failure != nil {
				t.Errorf("seed %d: %v\n%s", seed, res.failure, res.output)
			}
		}
	})
}
