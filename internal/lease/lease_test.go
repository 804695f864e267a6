package lease

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestPackageHasNoClockOrIO(t *testing.T) {
	impure := regexp.MustCompile(`\btime\.(Now|Since|Until|Sleep|After\w*|New\w+)\(|` +
		`"(os|io|net|sync|context|\S+/internal)(/\S+)?"`)
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if use := impure.Find(source); use != nil && !strings.HasSuffix(file, "_test.go") {
			t.Errorf("%s uses %s, want callers to supply the time and do the I/O", file, use)
		}
	}
}
