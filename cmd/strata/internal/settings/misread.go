package settings

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// Releases up to 0.6.0 read only the first token of a YAML value with a tag, an anchor or an alias:
// "!!str /data" as "!!str", and "&dir /data" as "&". Members and agents have stored data under such
// misread directories and names. These stay in use, with a warning, because the process would
// otherwise start empty. So does a directory whose tabs a release up to 0.12.0 has dropped. Any
// other value that cannot be applied is an error.

// misreadKeys are the keys whose faults only checkUnapplied reports, after stored data was sought.
var misreadKeys = []string{"data-dir", "dir", "name"}

// takeMisread returns the value that release 0.6.0 gave a flag, if inUse reports that stored data
// needs it. The flag's entry then no longer counts as faulty.
func (f *yamlFile) takeMisread(
	flags *pflag.FlagSet, name string, inUse func(string) bool,
) (old string, ok bool) {
	marks := f.entries[name].Marks
	i := slices.IndexFunc(marks, inUse)
	if i < 0 || flags.Changed(name) {
		return "", false
	}
	delete(f.entries, name)
	return marks[i], true
}

// keepMisreadDir replaces *dir, the value of a flag, with the misread directory if that has data.
func (s *Common) keepMisreadDir(
	flags *pflag.FlagSet, name string, dir *string, hasData func(string) bool,
) {
	if old, ok := s.file.takeMisread(flags, name, hasData); ok {
		*dir = old
		s.Notes = append(s.Notes, fmt.Sprintf(
			"%s: using the directory %q in the working directory, because an earlier release misread the YAML value and stored data there: stop the process, move that directory to the intended path, and write the path as a plain value",
			name, old))
		return
	}
	old := strings.ReplaceAll(*dir, "\t", "")
	if old != *dir && !flags.Changed(name) && hasData(old) && !hasData(*dir) {
		*dir = old
		s.Notes = append(s.Notes, fmt.Sprintf(
			"%s: using the directory %q, because an earlier release dropped the tab in the YAML value and stored data there: remove the tab",
			name, old))
	}
}

// keepMisreadName keeps a misread name that the member has stored, because a name cannot change.
func (s *Member) keepMisreadName(flags *pflag.FlagSet) {
	isStored := func(name string) bool { return name == coord.StoredName(s.DataDir) }
	if old, ok := s.file.takeMisread(flags, "name", isStored); ok {
		s.Name = old
		s.Notes = append(s.Notes, fmt.Sprintf(
			"name: using the name %q, because an earlier release misread the YAML value and stored that name: write name: %[1]q, or replace the member", old))
	}
}

// checkUnapplied returns an error for each directory or name that could not be applied, unless
// stored data needs its misread value.
func (s *Common) checkUnapplied() error {
	var errs confparse.Errors
	for _, key := range misreadKeys {
		if e := s.file.entries[key]; e.Err != nil {
			errs.Add(s.file.entryError(e))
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
