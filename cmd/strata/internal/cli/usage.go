package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Args returns a validator for the number of positional arguments, with the given inclusive minimum
// and maximum.
func Args(minArgs, maxArgs int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		usage, _, _ := strings.Cut(cmd.UseLine(), " [flags]")
		switch {
		case len(args) < minArgs:
			return fmt.Errorf("missing argument: usage: %s: see %q", usage,
				cmd.CommandPath()+" --help")
		case len(args) <= maxArgs:
			return nil
		case cmd.Name() == "serve":
			return fmt.Errorf("unexpected argument %q: use --config for a configuration file, and flags for other settings: see %q", args[maxArgs], cmd.CommandPath()+" --help")
		case cmd.HasSubCommands() && (maxArgs == 0 || SuggestSubcommand(cmd, args[0]) != ""):
			return UnknownSubcommand(cmd, args[0])
		}
		return fmt.Errorf("unexpected argument %q: usage: %s: see %q", args[maxArgs], usage,
			cmd.CommandPath()+" --help")
	}
}

// subcommandHints maps subcommands that users expect, but that do not exist, to the right command.
var subcommandHints = map[string]string{
	"config rm":     "strata rm PATH",
	"config delete": "strata rm PATH",
	"config ls":     "strata ls PATH",
	"config watch":  "strata watch PATH",
	"members add":   "strata serve --join HOST:PORT",
	"routes ls":     "strata routes",
	"services ls":   "strata services",
	"services get":  "strata services NAME",
	"services show": "strata services NAME",
	"limit set":     "strata limit",
	"limit add":     "strata limit",
	"backup create": "strata backup FILE",
	"backup save":   "strata backup FILE",
}

// SuggestSubcommand returns the command that the user probably meant by passing word to cmd, or ""
// if there is none.
func SuggestSubcommand(cmd *cobra.Command, word string) string {
	for _, name := range []string{word, synonyms[word]} {
		if hint := subcommandHints[cmd.Name()+" "+name]; hint != "" {
			return hint
		}
	}
	for _, sub := range cmd.Commands() {
		if slices.Contains(sub.SuggestFor, word) || EditDistance(word, sub.Name()) == 1 {
			return sub.CommandPath()
		}
	}
	return ""
}

// UnknownSubcommand returns the error for a word that is not a subcommand of cmd.
func UnknownSubcommand(cmd *cobra.Command, word string) error {
	if hint := SuggestSubcommand(cmd, word); hint == cmd.CommandPath() {
		return fmt.Errorf("unknown command %q: did you mean %q? Omit the word %q", word, hint, word)
	} else if hint != "" {
		return fmt.Errorf("unknown command %q for %q: did you mean %q?", word, cmd.CommandPath(),
			hint)
	}
	var names []string
	for _, sub := range cmd.Commands() {
		names = append(names, sub.Name())
	}
	return fmt.Errorf("unknown command %q for %q: want one of %s", word, cmd.CommandPath(),
		strings.Join(names, ", "))
}

// FlagError adds a remedy to a flag parsing error.
func FlagError(c *cobra.Command, err error) error {
	// In "strata config rm PATH -r", the mistake is the subcommand, so report that instead of the
	// unknown flag.
	if args := c.Flags().Args(); len(args) > 0 && c.HasSubCommands() {
		if argErr := c.ValidateArgs(args); argErr != nil {
			return argErr
		}
	}
	if hint := addressFlagHint(c, err); hint != "" {
		return fmt.Errorf("%w: %s", err, hint)
	}
	if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		f := bad.GetFlag()
		err = fmt.Errorf("--%s %q: %w", f.Name, bad.GetValue(), ExpectedValue(f.Value.Type(),
			bad.Unwrap()))
	}
	return fmt.Errorf("%w: see %q", err, c.CommandPath()+" --help")
}

// commandHints maps command names from other tools to hints.
var commandHints = map[string]string{
	"stop":      "send SIGTERM to \"strata serve\" to stop a member, or run \"strata leave\" to remove it from its cluster permanently",
	"join":      "start the member with \"strata serve --join HOST:PORT\"",
	"cat":       "use \"strata get PATH\"",
	"read":      "use \"strata get PATH\"",
	"mkdir":     "\"strata set PATH ''\" creates the znode and any missing parents",
	"exists":    "use \"strata stat PATH\", which exits with 3 if the znode does not exist",
	"put":       "use \"strata set PATH VALUE\"",
	"create":    "\"strata set PATH VALUE\" creates the znode and any missing parents",
	"deleteall": "use \"strata rm -r PATH\"",
	"rmr":       "use \"strata rm -r PATH\"",
	"register":  "use \"strata services register NAME HOST:PORT\"",
	"drain":     "use \"strata services drain NAME ID\"",
	"getacl":    "use \"strata acl get PATH\"",
	"setacl":    "use \"strata acl set PATH ENTRY...\"",
	"ls2":       "use \"strata ls PATH\" or \"strata stat PATH\"",
}

// zkCliOnlyCommands are the zkCli.sh commands that have no strata equivalent.
var zkCliOnlyCommands = []string{"sync", "addauth", "setquota", "listquota",
	"delquota", "connect", "config", "reconfig"}

// ExplainUnknownCommand is the root's argument validator. It suggests the intended command.
func ExplainUnknownCommand(root *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	word := strings.ToLower(args[0])
	if slices.Contains(zkCliOnlyCommands, word) {
		return fmt.Errorf("unknown command %q: use a ZooKeeper client for this operation, such as zkCli.sh -server 127.0.0.1:2181 %s", args[0], word)
	}
	if hint := commandHints[word]; hint != "" {
		return fmt.Errorf("unknown command %q: %s", args[0], hint)
	}
	if near := root.SuggestionsFor(word); len(near) > 0 {
		return fmt.Errorf("unknown command %q: did you mean %q?", args[0],
			"strata "+closestCommand(root, word, near))
	}
	return fmt.Errorf("unknown command %q: see \"strata --help\"", args[0])
}

// addressFlagHint names the right flag if err rejects --members or --admin. Otherwise it returns
// "".
func addressFlagHint(cmd *cobra.Command, err error) string {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return ""
	}
	switch name := unknown.GetSpecifiedName(); {
	case name == "members" && cmd.Flag("join") != nil:
		return "pass the addresses of the other members with --join"
	case name == "admin" && cmd.Flag("admin-listen") != nil:
		return "set the address of the admin listener with --admin-listen"
	case name == "admin" && cmd.Flag("members") != nil:
		return "this command connects to the cluster: pass a member's --bind address with --members"
	}
	return ""
}

// ValueFlagError is like FlagError, for commands that take a znode value as an argument. A value
// that starts with a dash is otherwise reported only as an unknown flag.
func ValueFlagError(cmd *cobra.Command, err error) error {
	_, invalid := errors.AsType[*pflag.InvalidValueError](err)
	if invalid || addressFlagHint(cmd, err) != "" {
		return FlagError(cmd, err)
	}
	return fmt.Errorf("%w: put \"--\" before a value that starts with a dash, as in %s PATH -- -1",
		err, cmd.CommandPath())
}

// inFileAnnotation marks the flags that were set by the configuration file.
const inFileAnnotation = "in-file"

// FlagGiven reports whether the command line or the configuration file has set f.
func FlagGiven(f *pflag.Flag) bool { return f.Changed || f.Annotations[inFileAnnotation] != nil }

// MarkInFile records that the configuration file has set f.
func MarkInFile(f *pflag.Flag) { f.Annotations = map[string][]string{inFileAnnotation: {}} }

// ExpectedValue returns an error that describes the valid values for a type of flag. For a type
// that it does not know, it returns err.
func ExpectedValue(kind string, err error) error {
	switch kind {
	case "bool":
		return errors.New("want true or false")
	case "int", "int32", "int64":
		return errors.New("want an integer")
	case "float64":
		return errors.New("want a number")
	case "stringToInt":
		return errors.New("want NAME=NUMBER")
	}
	return err
}

// EditDistance returns the Levenshtein distance.
func EditDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], cost
		}
	}
	return row[len(b)]
}

// closestCommand returns the best suggestion for word: a command that lists word in SuggestFor,
// or else the one with the most similar name.
func closestCommand(root *cobra.Command, word string, suggestions []string) string {
	for _, cmd := range root.Commands() {
		if slices.Contains(cmd.SuggestFor, word) {
			return cmd.Name()
		}
	}
	return slices.MinFunc(suggestions, func(a, b string) int {
		return EditDistance(word, a) - EditDistance(word, b)
	})
}
