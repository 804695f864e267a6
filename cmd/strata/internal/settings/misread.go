package settings

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/confparse"
)

// Releases up to 0.6.0 misread YAML values with a tag, an anchor or an alias; see
// confparse.YAMLEntry. Members and agents have stored data under such misread directories and
// names. These stay in use, with a warning, because the process would otherwise start empty. Any
// other value that cannot be applied is an error.

// yamlFile is a configuration file that has been applied to the flags.
type yamlFile struct {
	path    string
	entries []confparse.YAMLEntry
	kept    []string // the keys whose misread values stay in use
}

// entry returns the entry with the given key, which is zero if there is none.
func (f *yamlFile) entry(key string) confparse.YAMLEntry {
	for _, e := range f.entries {
		if e.Key.GetToken().Value == key {
			return e
		}
	}
	return confparse.YAMLEntry{}
}

// misread returns the value that release 0.6.0 gave a flag, or "" if it read the flag correctly.
func (f *yamlFile) misread(flags *pflag.FlagSet, name string) string {
	if flags.Changed(name) {
		return ""
	}
	return f.entry(name).Misread
}

// keepMisreadDir replaces *dir, the value of a flag, with the misread directory if that has data.
func (s *Common) keepMisreadDir(
	flags *pflag.FlagSet, name string, dir *string, hasData func(string) bool,
) {
	if old := s.file.misread(flags, name); old != "" && hasData(old) {
		*dir = old
		s.file.kept = append(s.file.kept, name)
		s.Notes = append(s.Notes, fmt.Sprintf(
			"%s: using the directory %q in the working directory, because an earlier release misread the YAML value and stored data there: stop the process, move that directory to the intended path, and write the path as a plain value",
			name, old))
	}
}

// keepMisreadName keeps a misread name that the member has stored, because a name cannot change.
func (s *Member) keepMisreadName(flags *pflag.FlagSet) {
	if old := s.file.misread(flags, "name"); old != "" && old == coord.StoredName(s.DataDir) {
		s.Name = old
		s.file.kept = append(s.file.kept, "name")
		s.Notes = append(s.Notes, fmt.Sprintf(
			"name: using the name %q, because an earlier release misread the YAML value and stored that name: write name: %[1]q, or replace the member", old))
	}
}

// checkUnapplied returns an error for each entry that could not be applied, unless stored data
// needs its misread value.
func (s *Common) checkUnapplied() error {
	var errs confparse.Errors
	for _, e := range s.file.entries {
		key := e.Key.GetToken().Value
		if e.Err != nil && !slices.Contains(s.file.kept, key) {
			errs.Add(fmt.Errorf("%s:%d: %s: %w", s.file.path, e.Line, key, e.Err))
		}
	}
	return errs.Err()
}

func hasMemberData(dir string) bool { return coord.StoredName(dir) != "" }

// An agent creates this subdirectory of --dir, and this file in it, before it connects.
const (
	agentCacheFolder = "mirror"
	agentCacheLock   = "lock"
)

// hasAgentData reports whether an agent has stored data from a cluster in dir. A start that failed,
// for example for lack of credentials, stores none.
func hasAgentData(dir string) bool {
	entries, _ := os.ReadDir(filepath.Join(dir, agentCacheFolder)) // the agent reports a failure
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != agentCacheLock })
}
