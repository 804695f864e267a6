//go:build integration || long

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestMain lets the test binary act as a service instance.
func TestMain(m *testing.M) {
	if os.Getenv(nameVariable) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestRunLosesNoCallsWhileInstancesFail(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	for _, want := range []string{
		`bob hangs.*\n.*retried on other instances:\n\n( +(HTTP|gRPC|DNS) .* bob   0 .*\n){3}`,
		`SIGTERM.*\n.*and exited:\n\n( +(HTTP|gRPC|DNS) .* cat   0 .*\n){3}`,
		`SIGKILL.*\n.*no connections:\n\n( +(HTTP|gRPC|DNS) .* dan   0\n){3}`,
		`\d+ calls succeeded, and none failed`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("the output does not match %q:\n%s", want, out.String())
		}
	}
}
