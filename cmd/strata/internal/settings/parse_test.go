package settings

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
)

// parse reads settings as serve does, without starting anything.
func parse(t *testing.T, file string, args ...string) (*Member, []coord.Route, error) {
	t.Helper()
	s := &Member{}
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	s.Register(flags)
	if file != "" {
		path := filepath.Join(t.TempDir(), "strata.yaml")
		if err := os.WriteFile(path, []byte(slashTempPaths(file)), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", path)
	}
	if err := flags.Parse(args); err != nil {
		return s, nil, err
	}
	routes, err := s.Read(flags)
	return s, routes, err
}

// slashTempPaths writes the temporary paths in text with slashes, because a backslash in a zoo.cfg
// starts an escape sequence.
func slashTempPaths(text string) string {
	dir := filepath.Clean(cmp.Or(os.Getenv("GOTMPDIR"), os.TempDir()))
	return regexp.MustCompile(regexp.QuoteMeta(dir)+".*").ReplaceAllStringFunc(text, filepath.ToSlash)
}
