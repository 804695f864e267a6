package settings

import (
	"os"
	"path/filepath"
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
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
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
