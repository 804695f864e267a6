package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestMain lets the test's binary be an instance, too.
func TestMain(m *testing.M) {
	if os.Getenv(nameVariable) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestTell(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), &out); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	for _, want := range []string{
		`bob hangs.*\n.*retried on other instances:\n\n( +(HTTP|gRPC|DNS) .* bob   0 .*\n){3}`,
		`SIGTERM.*\n.*and exited:\n\n( +(HTTP|gRPC|DNS) .* cat   0 .*\n){3}`,
		`SIGKILL.*\n.*no connections:\n\n( +(HTTP|gRPC|DNS) .* dan   0\n){3}`,
		`\d+ calls succeeded, and none failed`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("it does not say %q:\n%s", want, out.String())
		}
	}
}
