package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// usage returns a line for each command and flag, such as "strata status --output VALUE".
func usage(c *cobra.Command) (lines []string) {
	lines = append(lines, c.CommandPath())
	flag := func(f *pflag.Flag) {
		value := ""
		if f.NoOptDefVal == "" {
			value = " VALUE"
		}
		lines = append(lines, c.CommandPath()+" --"+f.Name+value)
		if f.Shorthand != "" {
			lines = append(lines, c.CommandPath()+" -"+f.Shorthand+value)
		}
	}
	c.LocalFlags().VisitAll(flag)
	c.InheritedFlags().VisitAll(flag)
	for _, sub := range c.Commands() {
		lines = append(lines, usage(sub)...)
	}
	return lines
}

// TestReleasedCommands checks that every released command and flag still exists. The flags are also
// the keys of the configuration file. Each list in testdata is the result of usage(newRoot()) in
// that release.
func TestReleasedCommands(t *testing.T) {
	lists, err := filepath.Glob("testdata/released/*.txt")
	if err != nil || len(lists) == 0 {
		t.Fatalf("found no list of released commands (error: %v)", err)
	}
	now := make(map[string]bool)
	for _, line := range usage(newRoot()) {
		now[line] = true
	}
	for _, list := range lists {
		b, err := os.ReadFile(list)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(b)) {
			if line = strings.TrimSpace(line); !now[line] {
				t.Errorf("%s was removed: keep it, and mark it as deprecated", line)
			}
		}
	}
}
