//go:build unix

package document

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// The test measures CPU time, which other processes do not affect. No test in this package may
// run in parallel with it.
func TestDecodingTimeIsLinearInDocumentSize(t *testing.T) {
	cpuTime := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			t.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	for f, line := range map[Format]string{YAML: "k%06d: 1 # c\n", TOML: "k%06d = 1\n", DotEnv: "K%06d=$1\n"} {
		cost := func(documents, keys int) time.Duration {
			var text []byte
			for i := range keys {
				text = fmt.Appendf(text, line, i)
			}
			start := cpuTime()
			for range documents {
				if err := decodeText(string(text), f, new(map[string]any)); err != nil {
					t.Fatal(err)
				}
			}
			return cpuTime() - start
		}
		keys := longtest.PickQuick(12_000, 40_000)
		small, large := cost(100, keys/100), cost(1, keys)
		t.Logf("%s: %d keys take %v in 100 documents, and %v in one", f, keys, small, large)
		if large > 10*small {
			t.Errorf("%s: the cost per key grows with the size of the document", f)
		}
	}
}
