package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// SyncFlags are the options of a file sync, as flags or as keys of a sync entry.
type SyncFlags struct {
	filesync.Config // the caller sets Tree and Output

	mode        string
	hookTimeout string
	Login       string // the file name given by --login
}

// Register adds the file sync options to f.
func (s *SyncFlags) Register(f *pflag.FlagSet) {
	f.BoolVar(&s.Render, "template", false, "render znode values as Go templates")
	f.StringVar(&s.mode, "mode", "", "octal file `MODE`, such as 0640 (default: keep the existing mode, and give new files 0644; for a protected value, refuse a world-readable file, and give new files 0600)")
	f.StringVar(&s.Owner, "owner", "",
		"file owner, as `USER[:GROUP]` (default: keep the existing owner)")
	f.BoolVar(&s.AllowEmpty, "allow-empty", false, "allow a synced file to be empty")
	f.StringVar(&s.Check, "check", "", "`COMMAND` that validates a file before it is installed")
	f.StringVar(&s.Exec, "exec", "", "`COMMAND` to run after a change or a rollback")
	f.StringVar(&s.Signal, "signal", "",
		"`SIGNAL` to send to the process in --pid-file after a change, such as HUP")
	f.StringVar(&s.PIDFile, "pid-file", "", "`FILE` with the ID of the process to signal")
	f.StringVar(&s.hookTimeout, "hook-timeout", "1m",
		"kill the --check or --exec command after this `DURATION`")
	cli.LoginFlag(f, &s.Login)
}

// Read parses the targets, PATH=FILE or @TEMPLATE=FILE, the file mode and the timeout.
func (s *SyncFlags) Read(files []string) error {
	for _, arg := range files {
		from, file, ok := strings.Cut(arg, "=")
		if !ok || from == "" || file == "" {
			return fmt.Errorf("%q: want PATH=FILE, like /config/nginx=/etc/nginx/nginx.conf", arg)
		}
		t := filesync.Target{Path: from, File: file}
		if template, ok := strings.CutPrefix(from, "@"); ok {
			t = filesync.Target{Template: template, File: file}
		}
		s.Targets = append(s.Targets, t)
	}
	if s.mode != "" {
		mode, err := strconv.ParseUint(s.mode, 8, 32)
		if err != nil || mode == 0 || mode > 0o777 {
			return fmt.Errorf("--mode %q: want an octal number like 0640", s.mode)
		}
		s.Mode = fs.FileMode(mode)
	}
	if s.hookTimeout != "" {
		timeout, err := confparse.ParseDuration(s.hookTimeout)
		if err != nil || timeout <= 0 {
			return fmt.Errorf("--hook-timeout %q: want a positive duration like 5m", s.hookTimeout)
		}
		s.HookTimeout = timeout
	}
	return nil
}

// FileSet is one entry of the sync setting: files that are updated together.
type FileSet struct {
	SyncFlags
	source *document.Node // the entry as written in the flag or file
}

// FileSets is the value of --sync, or of the sync key.
type FileSets []FileSet

// String implements pflag.Value.
func (s *FileSets) String() string {
	var files []string
	for i := range *s {
		files = append(files, (*s)[i].Names()...)
	}
	return strings.Join(files, ",")
}

// Type implements pflag.Value.
func (s *FileSets) Type() string { return "files" }

// Set implements pflag.Value. Each --sync flag adds a FileSet that contains a single file.
func (s *FileSets) Set(text string) error {
	x := FileSet{source: textNode(text)}
	return s.add(&x, []string{text})
}

func (s *FileSets) add(x *FileSet, files []string) error {
	err := x.Read(files)
	if err == nil {
		_, err = filesync.New(x.Config)
	}
	if err != nil {
		return err
	}
	for _, t := range x.Targets {
		if slices.ContainsFunc(*s, func(o FileSet) bool { return o.has(t.File) }) {
			return fmt.Errorf("file %s is a sync target more than once", t.File)
		}
	}
	*s = append(*s, *x)
	return nil
}

func (s *FileSet) has(file string) bool {
	whole := func(file string) string {
		if abs, err := filepath.Abs(file); err == nil {
			return abs
		}
		return file
	}
	return slices.ContainsFunc(s.Targets, func(t filesync.Target) bool {
		return whole(t.File) == whole(file)
	})
}

// Equal reports whether s and o were parsed from identical entries.
func (s *FileSet) Equal(o *FileSet) bool { return sameYAML(s.source, o.source) }

// setYAML parses the sync key. Each list item is either PATH=FILE, or a mapping whose keys are
// "files" and the flags of "strata config sync".
func (s *FileSets) setYAML(n *document.Node) error {
	items := []*document.Node{n}
	if n.Kind == document.List || n.Kind == document.Null {
		items = n.Items
	}
	var all FileSets
	var errs confparse.Errors
	for _, item := range items {
		err := all.addYAML(item)
		errs.AddIf(err != nil, "line %d: %w", item.Line, err)
	}
	*s = all
	return errs.Err()
}

func (s *FileSets) addYAML(n *document.Node) error {
	x := FileSet{source: n}
	switch n.Kind {
	case document.String:
		return s.add(&x, []string{n.Text})
	case document.List:
		return document.ErrNotMapping
	}
	var files []string
	keys := pflag.NewFlagSet("sync", pflag.ContinueOnError)
	x.Register(keys)
	keys.StringArrayVar(&files, "files", nil, "")
	var errs confparse.Errors
	for i, key := range n.Keys {
		errs.Add(setFromFile(key, n.Items[i], keys))
	}
	if len(errs) == 0 && len(files) == 0 {
		errs.Add(errors.New(
			"the sync entry lists no files: add a key such as files: [/config/app=/etc/app.conf]"))
	}
	if len(errs) > 0 {
		return errs
	}
	return s.add(&x, files)
}

// yaml is the inverse of setYAML.
func (s *FileSets) yaml() *document.Node {
	all := &document.Node{Kind: document.List}
	for i := range *s {
		all.Items = append(all.Items, (*s)[i].source)
	}
	return all
}

// Names returns the names of the target files.
func (s *FileSet) Names() (files []string) {
	for _, t := range s.Targets {
		files = append(files, t.File)
	}
	return files
}
