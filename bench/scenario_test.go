package main

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// TestMain runs the command if a scenario has started the test binary as a helper process.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestQuickScenariosPrintEveryResult(t *testing.T) {
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(process.BinaryEnv, binary)
	for name, wantLines := range map[string]int{
		"config": 22, "overload": 36, "shards": 11,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args := []string{"-quick"}
			if name == "overload" {
				args = append(args, "-only", "writes") // the other measurements need root
			}
			var out strings.Builder
			if err := scenarios[name](t.Context(), args, &out); err != nil {
				t.Fatalf("%s -quick: %v\n%s", name, err, &out)
			}
			if got := strings.Count(out.String(), "\n"); got != wantLines {
				t.Errorf("%s -quick printed %d lines, want %d:\n%s", name, got, wantLines, &out)
			}
		})
	}
}

func TestQuickBurstsPrintEveryRow(t *testing.T) {
	var out strings.Builder
	args := strings.Fields("-quick -systems strata -quota 1 -only fleet,reader,crash,idle")
	err := scenarios["overload"](t.Context(), args, &out)
	if errors.Is(err, cluster.ErrNoCgroups) {
		t.Skip(err)
	} else if err != nil {
		t.Fatalf("overload %v: %v\n%s", args, err, &out)
	}
	if got := strings.Count(out.String(), "| Strata |"); got != 4 {
		t.Errorf("overload %v printed %d rows, want 4:\n%s", args, got, &out)
	}
}

func TestQuickLibraryTableHasMemberAndClient(t *testing.T) {
	var out strings.Builder
	err := scenarios["library"](t.Context(), strings.Fields("-quick -systems strata -requests 2"), &out)
	if errors.Is(err, cluster.ErrNoCgroups) {
		t.Skip(err)
	} else if err != nil {
		t.Fatalf("library -quick: %v", err)
	}
	if want := "| Spike: registrations lost | 0 of 3 | 0 of 3 |\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("library -quick printed:\n%s\nwant the last row %q", &out, want)
	}
}

func TestScenariosRejectUnknownArguments(t *testing.T) {
	for name := range scenarios {
		err := runCommand(t.Context(), []string{name, "extra"})
		if err == nil || !strings.Contains(err.Error(), `unexpected argument "extra"`) {
			t.Errorf("%s extra: error = %v, want an unexpected argument", name, err)
		}
	}
}
