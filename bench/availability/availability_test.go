package availability

import (
	"io"
	"strings"
	"testing"
)

func TestEachNameSelectsOneRow(t *testing.T) {
	for _, f := range faults {
		if rows, err := selectFaults(f.name); len(rows) != 1 {
			t.Errorf("selectFaults(%q) = %d rows, %v; want 1 row", f.name, len(rows), err)
		}
	}
}

func TestRunRejectsInvalidFlags(t *testing.T) {
	t.Setenv("STRATA_BENCH_WORK", t.TempDir())
	for args, want := range map[string]string{
		"-only crash,typo":            `no row's name contains "typo"`,
		"-systems typo":               `unknown system "typo"`,
		"-runs 0":                     "-runs must be",
		"-parallel 0":                 "-parallel must be",
		"-strata ./missing":           `binary "./missing"`,
		"-systems etcd -data missing": "check -data",
	} {
		err := Run(t.Context(), strings.Fields(args), "", io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Run(%s) = %v, want an error with %q", args, err, want)
		}
	}
}
