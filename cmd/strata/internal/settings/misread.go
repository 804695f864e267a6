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
// confparse.YAMLEntry. This file lets the members and agents that they created start again:
//
//   - A misread directory or name stays in use if data is stored under it.
//   - A value that cannot be applied is an error only for a process that has no data yet. Others
//     keep the misread value. Using the default instead could turn off a protection.
//
// Both cases cause a warning.

// yamlFile is a configuration file that has been applied to the flags.
type yamlFile struct {
	path    string
	entries []confparse.YAMLEntry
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
		s.Notes = append(s.Notes, fmt.Sprintf(
			"%s: using the directory %q in the working directory, because an earlier release misread the YAML value and stored data there: stop the process, move that directory to the intended path, and write the path as a plain value",
			name, old))
	}
}

// keepMisreadName keeps a misread name that the member has stored, because a name cannot change.
func (s *Member) keepMisreadName(flags *pflag.FlagSet) {
	if old := s.file.misread(flags, "name"); old != "" && old == coord.StoredName(s.DataDir) {
		s.Name = old
		s.Notes = append(s.Notes, fmt.Sprintf(
			"name: using the name %q, because an earlier release misread the YAML value and stored that name: write name: %[1]q, or replace the member", old))
	}
}

// checkUnapplied reports the entries that could not be applied: as Notes if the process already has
// data, and as an error otherwise.
func (s *Common) checkUnapplied(hasData bool) error {
	var errs confparse.Errors
	for _, e := range s.file.entries {
		switch key := e.Key.GetToken().Value; {
		case e.Err == nil:
		case hasData:
			s.Notes = append(s.Notes,
				fmt.Sprintf("line %d: %s does not have the intended value: %v", e.Line, key, e.Err))
		default:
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
