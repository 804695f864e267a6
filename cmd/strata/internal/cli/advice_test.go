package cli

import (
	"path/filepath"
	"testing"
)

func TestStartHintQuotesArgumentsForShell(t *testing.T) {
	for _, c := range []struct{ dir, bind, want string }{
		{"data/one", "127.0.0.1:7401", "--data-dir data/one --bind 127.0.0.1:7401"},
		{"Application Support/one", "[::1]:7401", "--data-dir 'Application Support/one' --bind '[::1]:7401'"},
	} {
		want := "start it: strata serve --name one " + c.want + "\n"
		if got := StartHint("one", filepath.FromSlash(c.dir), c.bind); got != want {
			t.Errorf("StartHint(%q, %q) = %q, want %q", c.dir, c.bind, got, want)
		}
	}
}
