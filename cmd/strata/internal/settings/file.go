package settings

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"unicode"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/confparse"
	"github.com/strata-coord/strata/internal/textfile"
)

// readFile sets the flags that are not on the command line from a YAML file whose keys are flag
// names. A value is a scalar, or a list for a repeatable flag. Errors name the file, line and key.
// The file may also be a zoo.cfg.
func (s *Member) readFile(path string, flags *pflag.FlagSet) error {
	src, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("--config: %w", err)
	}
	if src, err = textfile.Normalize(src); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if IsZooCfg(src) {
		if s.zoo, err = readZooCfg(path, src, flags); err == nil && hasTLS(s.zoo) {
			s.stores.keys.text = s.zoo.get("ssl.keyStore.password")
			s.stores.trust.text = s.zoo.get("ssl.trustStore.password")
		}
		return err
	}
	return s.ReadYAML(path, src, flags)
}

// ReadYAML sets the flags that are not on the command line from src, the content of a YAML file.
// The caller must then call checkUnapplied.
func (s *Common) ReadYAML(path string, src []byte, flags *pflag.FlagSet) error {
	if err := textfile.CheckUTF8(src); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	// Without a final newline, the parser would silently drop a tag at the end of the file.
	file, err := parser.ParseBytes(slices.Concat(src, []byte("\n")), 0)
	if err != nil {
		return fmt.Errorf("%s is not YAML: %s", path,
			strings.TrimSpace(yaml.FormatError(err, false, false)))
	}
	s.file = yamlFile{path: path}
	for i, doc := range file.Docs {
		if i > 0 {
			return fmt.Errorf("%s has several YAML documents: keep one", path)
		}
		if s.file.entries, err = confparse.YAMLEntries(doc); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	switch {
	case len(s.file.entries) > 0:
	case bytes.Count(src, []byte("---")) > 1 && !textfile.IsBlank(src):
		// The parser stops at an empty document.
		s.Notes = append(s.Notes, `the configuration file's first YAML document contains no settings, and the rest is ignored: remove the lines "---"`)
	default:
		s.Notes = append(s.Notes, "the configuration file contains no settings")
	}
	var errs confparse.Errors
	for _, e := range s.file.entries {
		err := setFromFile(e.MappingValueNode, flags)
		if err != nil && e.Err != nil { // report the cause
			err = fmt.Errorf("%s: %w", e.Key.GetToken().Value, e.Err)
		}
		place := fmt.Sprintf("%s:%d", path, e.Line)
		if e.Key.GetToken().Value == "services" && errors.As(err, new(confparse.Errors)) {
			place = path // the error of each entry has its own line
		}
		errs.AddIf(err != nil, "%s: %w", place, err)
	}
	return errs.Err()
}

// fileReader is a Member or an Agent.
type fileReader interface {
	Register(*pflag.FlagSet)
	readFile(path string, flags *pflag.FlagSet) error
	reloaded(error) (Reloadable, error)
}

// followFile sets ReloadFile and ReadAgain for the configuration file at path, which has been
// applied to flags. newSettings returns empty settings of the same command.
func (s *Common) followFile(path string, flags *pflag.FlagSet, newSettings func() fileReader) {
	if cli.IsPipe(path) {
		return
	}
	s.ReloadFile = path
	s.SyncFromFlag = flags.Changed("sync")
	s.ReadAgain = func() (Reloadable, error) {
		again, againFlags := newSettings(), pflag.NewFlagSet("", pflag.ContinueOnError)
		again.Register(againFlags)
		// As in the first read, skip the values that the command line overrides. They may be invalid.
		againFlags.VisitAll(func(f *pflag.Flag) { f.Changed = flags.Changed(f.Name) })
		next, err := again.reloaded(again.readFile(path, againFlags))
		if s.SyncFromFlag {
			next.Sync = s.Sync
		}
		return next, err
	}
}

// reloaded returns the settings of a file that was just read again, with the result err.
func (s *Common) reloaded(err error) (Reloadable, error) {
	for _, key := range []string{"sync", "services"} {
		if e := s.file.entry(key); err == nil && e.Err != nil {
			err = fmt.Errorf("%s:%d: %s: %w", s.file.path, e.Line, key, e.Err)
		}
	}
	return s.Reloadable, err
}

// yamlValue is a flag value whose YAML form is richer than its command line form.
type yamlValue interface {
	setYAML(ast.Node) error
	yaml() any
}

// isKey reports whether f may appear in a configuration file.
func isKey(f *pflag.Flag) bool {
	return f.Name != "config" && f.Name != "help" && (f.Name != "check" || f.Value.Type() != "bool")
}

func setFromFile(e *ast.MappingValueNode, flags *pflag.FlagSet) error {
	key := e.Key.GetToken().Value
	flag := flags.Lookup(key)
	if flag == nil || !isKey(flag) {
		return unknownKey(key, flags)
	}
	if more, ok := flag.Value.(yamlValue); ok {
		if flag.Changed {
			return nil
		}
		cli.MarkInFile(flag)
		confparse.KeepYAMLText(e.Value)
		if err := more.setYAML(e.Value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	}
	values, list, err := confparse.YAMLScalars(e.Value)
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	if flag.Changed {
		return nil
	}
	if err := checkBackslashes(runtime.GOOS, values); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	cli.MarkInFile(flag)
	if repeatable, ok := flag.Value.(pflag.SliceValue); ok {
		if !list && flag.Value.Type() == "stringSlice" {
			values = splitList(values[0])
		}
		return repeatable.Replace(values)
	}
	if list {
		return fmt.Errorf("setting %s: want one value, found a list", key)
	}
	if err := setFlag(flag, values[0]); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// checkBackslashes rejects the remains of a Windows path in double quotes, such as "C:\Users\me" or
// ".\temp". YAML reads its backslashes as escapes, which would select another directory.
func checkBackslashes(goos string, values []string) error {
	escaped := func(r rune) bool {
		// These come from \_, \L, \P and an invalid \U.
		return unicode.IsControl(r) || strings.ContainsRune("\u00a0\u2028\u2029\ufffd", r)
	}
	for _, v := range values {
		if goos == "windows" && strings.ContainsFunc(strings.TrimSuffix(v, "\n"), escaped) {
			return fmt.Errorf("%q contains a YAML escape: write a path in single quotes, or with forward slashes", v)
		}
	}
	return nil
}

func unknownKey(key string, flags *pflag.FlagSet) error {
	var known []string
	flags.VisitAll(func(f *pflag.Flag) {
		if isKey(f) {
			known = append(known, f.Name)
		}
	})
	misspelt := func(k string) bool { return normalizeKey(k) == normalizeKey(key) }
	if i := slices.IndexFunc(known, misspelt); i >= 0 {
		return fmt.Errorf("unknown key %q: the correct spelling is %q", key, known[i])
	}
	slices.SortStableFunc(known, func(a, b string) int {
		return cli.EditDistance(key, a) - cli.EditDistance(key, b)
	})
	if best := known[0]; cli.EditDistance(key, best) <= 3 {
		return fmt.Errorf("unknown key %q: did you mean %q? The keys are the flags of this command",
			key, best)
	}
	slices.Sort(known)
	return fmt.Errorf("unknown key %q: the keys are the flags of this command: %s", key,
		strings.Join(known, ", "))
}

// normalizeKey removes the case and punctuation of a key, for spelling suggestions.
func normalizeKey(key string) string {
	return strings.NewReplacer("-", "", "_", "", ".", "", " ", "").Replace(strings.ToLower(key))
}

// setFlag sets a flag from a file. Errors describe the expected value.
func setFlag(f *pflag.Flag, text string) error {
	kind := f.Value.Type()
	if kind == "bool" { // YAML 1.1 also allows yes, no, on and off
		switch strings.ToLower(text) {
		case "yes", "on":
			text = "true"
		case "no", "off":
			text = "false"
		}
	}
	if err := f.Value.Set(text); err != nil {
		return fmt.Errorf("%q: %w", text, cli.ExpectedValue(kind, err))
	}
	return nil
}
