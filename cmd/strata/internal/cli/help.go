package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the column at which help text wraps.
const helpWidth = 100

// PrintHelp prints the help of cmd, with grouped subcommands and wrapped text.
func PrintHelp(cmd *cobra.Command, _ []string) {
	var b strings.Builder
	b.WriteString(wrapText(cmp.Or(cmd.Long, cmd.Short)) + "\n\nUsage:\n  " + cmd.UseLine() + "\n")
	if cmd.HasAvailableSubCommands() {
		b.WriteString("  " + cmd.CommandPath() + " [command]\n")
	}
	if len(cmd.Aliases) > 0 {
		b.WriteString("\nAliases:\n  " + cmd.NameAndAliases() + "\n")
	}
	if cmd.HasExample() {
		b.WriteString("\nExamples:\n" + cmd.Example + "\n")
	}
	if cmd.HasAvailableSubCommands() {
		b.WriteString("\nAvailable Commands:\n" + commandList(cmd))
	}
	if cmd.HasAvailableLocalFlags() {
		b.WriteString("\nFlags:\n" + flagList(cmd.LocalFlags()))
	}
	if cmd.HasAvailableInheritedFlags() {
		b.WriteString("\nGlobal Flags:\n" + flagList(cmd.InheritedFlags()))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "\nUse \"%s [command] --help\" for more information about a command.\n",
			cmd.CommandPath())
	}
	fmt.Fprint(cmd.OutOrStdout(), b.String())
}

// commandList lists the subcommands of cmd by group. Scripts parse this output: they stop at the
// first empty line, and treat each line with two leading spaces as a command. Group titles
// therefore have only one leading space.
func commandList(cmd *cobra.Command) string {
	var b strings.Builder
	for _, group := range append([]*cobra.Group{{}}, cmd.Groups()...) {
		if group.Title != "" {
			b.WriteString(" " + group.Title + ":\n")
		}
		for _, sub := range cmd.Commands() {
			if sub.GroupID == group.ID && (sub.IsAvailableCommand() || sub.Name() == "help") {
				fmt.Fprintf(&b, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
			}
		}
	}
	return b.String()
}

// flagList lists flags with their descriptions in a wrapped column.
func flagList(flags *pflag.FlagSet) string {
	reflowed := pflag.NewFlagSet("", pflag.ContinueOnError)
	reflowed.SortFlags = flags.SortFlags
	flags.VisitAll(func(f *pflag.Flag) {
		clone := *f
		clone.Usage = strings.Join(strings.Fields(f.Usage), " ")
		if list, ok := f.Value.(pflag.SliceValue); ok && len(f.DefValue) > helpWidth/2 {
			clone.DefValue = strings.Join(list.GetSlice(), " ") // spaces allow line breaks
		}
		if f.Value.Type() == "bool" {
			clone.Value = struct{ pflag.Value }{f.Value} // otherwise pflag appends "[=true|false]"
		}
		reflowed.AddFlag(&clone)
	})
	return reflowed.FlagUsagesWrapped(helpWidth)
}

// wrapText reflows the paragraphs of text that have a line longer than helpWidth. Indented lines
// are preformatted, and stay unchanged.
func wrapText(text string) string {
	var lines, paragraph []string
	flush := func() {
		if slices.ContainsFunc(paragraph, func(line string) bool { return len(line) > helpWidth }) {
			paragraph = fillLines(strings.Fields(strings.Join(paragraph, " ")))
		}
		lines, paragraph = append(lines, paragraph...), nil
	}
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		if line == "" || line[0] == ' ' {
			flush()
			lines = append(lines, line)
		} else {
			paragraph = append(paragraph, line)
		}
	}
	flush()
	return strings.Join(lines, "\n")
}

// fillLines joins words into lines of at most helpWidth bytes.
func fillLines(words []string) (lines []string) {
	for _, word := range words {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= helpWidth {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}

// synonyms maps command names to their alternative spellings.
var synonyms = map[string]string{"rm": "remove", "remove": "rm", "ls": "list", "list": "ls"}

// AddAliases makes every command at or below cmd accept the synonym of its name.
func AddAliases(cmd *cobra.Command) {
	if alias := synonyms[cmd.Name()]; alias != "" && !cmd.HasAlias(alias) {
		cmd.Aliases = append(cmd.Aliases, alias)
	}
	for _, sub := range cmd.Commands() {
		AddAliases(sub)
	}
}
