package settings

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/internal/text/textfile"
)

// readFile sets the flags that are not on the command line from a YAML file whose keys are flag
// names. A value is a scalar, or a list for a repeatable flag. Errors name the file, line and key.
// The file may also be a zoo.cfg.
func (s *Member) readFile(path string, flags *pflag.FlagSet) error {
	src, err := readConfig(path)
	if err != nil {
		return err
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

// readConfig returns the text of the --config file.
func readConfig(path string) ([]byte, error) {
	src, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("--config: %w", err)
	}
	if src, err = textfile.Normalize(src); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return src, nil
}

// ReadYAML sets the flags that are not on the command line from src, the content of a YAML file.
// The caller must then call checkUnapplied.
func (s *Common) ReadYAML(path string, src []byte, flags *pflag.FlagSet) error {
	if err := textfile.CheckUTF8(src); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	entries, err := document.ParseEntries(src)
	if err != nil {
		return fmt.Errorf("%s is not YAML: %w", path, err)
	}
	if i := slices.IndexFunc(entries, func(e document.Entry) bool { return e.Document > 0 }); i >= 0 {
		return fmt.Errorf(`%s:%d: the file has several YAML documents: keep one, or remove the lines "---" and "..." above this line`,
			path, entries[i].Value.Line)
	}
	if len(entries) == 0 {
		s.Empty = errors.New("the configuration file contains no settings")
		s.Notes = append(s.Notes, s.Empty.Error())
	}

	s.file = yamlFile{path: path, entries: make(map[string]document.Entry)}
	var errs confparse.Errors
	for _, e := range entries {
		errs.Add(s.file.apply(e, flags))
	}
	return errs.Err()
}

// yamlFile is a configuration file that has been applied to the flags.
type yamlFile struct {
	path    string
	entries map[string]document.Entry // by key
}

// apply adds an entry, and sets its flag.
func (f *yamlFile) apply(e document.Entry, flags *pflag.FlagSet) error {
	if errors.Is(e.Err, document.ErrNotMapping) {
		return fmt.Errorf("%s: line %d: %w", f.path, e.Value.Line, e.Err)
	}
	place := fmt.Sprintf("%s:%d", f.path, e.Value.Line)
	if first, repeated := f.entries[e.Key]; repeated {
		return fmt.Errorf("%s: the key %q is already set in line %d", place, e.Key, first.Value.Line)
	}
	f.entries[e.Key] = e
	if e.Err != nil && !slices.Contains(misreadKeys, e.Key) {
		return f.entryError(e)
	}

	err := setFromFile(e.Key, e.Value, flags)
	if err == nil {
		return nil
	}
	if e.Key == "services" && errors.As(err, new(confparse.Errors)) {
		place = f.path // the error of each entry has its own line
	}
	return fmt.Errorf("%s: %w", place, err)
}

// entryError adds the position and the key to e.Err.
func (f *yamlFile) entryError(e document.Entry) error {
	return fmt.Errorf("%s:%d: %s: %w", f.path, e.Value.Line, e.Key, e.Err)
}

// fileReader is a Member or an Agent.
type fileReader interface {
	Register(*pflag.FlagSet)
	readFile(path string, flags *pflag.FlagSet) error
	reloadable() Reloadable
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
		err := again.readFile(path, againFlags)
		next := again.reloadable()
		if s.SyncFromFlag {
			next.Sync = s.Sync
		}
		return next, err
	}
}

func (s *Common) reloadable() Reloadable { return s.Reloadable }

// yamlValue is a flag value whose YAML form is richer than its command line form.
type yamlValue interface {
	setYAML(*document.Node) error
	yaml() *document.Node
}

var _, _ yamlValue = (*FileSets)(nil), (*Services)(nil)

// isKey reports whether f may appear in a configuration file.
func isKey(f *pflag.Flag) bool {
	return f.Name != "config" && f.Name != "help" && (f.Name != "check" || f.Value.Type() != "bool")
}

func setFromFile(key string, value *document.Node, flags *pflag.FlagSet) error {
	flag := flags.Lookup(key)
	if flag == nil || !isKey(flag) {
		return unknownKey(key, flags)
	}
	if more, ok := flag.Value.(yamlValue); ok {
		if flag.Changed {
			return nil
		}
		cli.MarkInFile(flag)
		if err := more.setYAML(value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	}
	values, err := value.Texts()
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
		if value.IsScalar() && flag.Value.Type() == "stringSlice" {
			values = splitList(values[0])
		}
		return repeatable.Replace(values)
	}
	if !value.IsScalar() {
		return fmt.Errorf("setting %s: want one value, found a list", key)
	}
	// A flag reads 0100 as an octal number, but YAML as a decimal one.
	if n, err := strconv.Atoi(values[0]); err == nil && flag.Value.Type() == "int" {
		values[0] = strconv.Itoa(n)
	}
	if err := setFlag(flag, values[0]); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// checkBackslashes rejects the remains of a Windows path in double quotes, such as "C:\Logs" or
// ".\temp". YAML reads its backslashes as escapes, which would select another directory.
func checkBackslashes(goos string, values []string) error {
	escaped := func(r rune) bool {
		// These come from \_, \L and \P.
		return unicode.IsControl(r) || strings.ContainsRune("\u00a0\u2028\u2029", r)
	}
	for _, v := range values {
		if goos == "windows" && strings.ContainsFunc(strings.TrimSuffix(v, "\n"), escaped) {
			return fmt.Errorf("%q contains a YAML escape: write a path in single quotes, or with forward slashes", v)
		}
	}
	return nil
}

func unknownKey(key string, flags *pflag.FlagSet) error {
	if name, _, joined := strings.Cut(key, ":"); joined { // the rest is a value, which may be secret
		return fmt.Errorf("the key %q needs a space after its colon", name)
	}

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
