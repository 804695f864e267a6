package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
)

// minSharing is the number of commands from which the reference describes a flag only once.
const minSharing = 3

const commonFlagsTitle = "Common flags"

// flagSetTitles name the sets of flags that commands accept as a whole. A set consists of the
// shared flags that exactly the same commands have as the key.
var flagSetTitles = map[string]string{
	"members": "Cluster connection flags",
	"admin":   "Admin API flags",
}

// sharedHelp holds the flags that several commands have in common, each with the title of the
// section that describes it.
type sharedHelp struct {
	flags      map[string][]*pflag.Flag // by title
	flagTitles map[string]string        // by flagRow
}

func findSharedHelp(commands []*cobra.Command) *sharedHelp {
	s := &sharedHelp{
		flags:      make(map[string][]*pflag.Flag),
		flagTitles: make(map[string]string),
	}
	s.findFlags(commands)
	return s
}

// findFlags gives each section only the most frequent definition of a name, so that a link by name
// is unambiguous.
func (s *sharedHelp) findFlags(commands []*cobra.Command) {
	users := make(map[string][]*cobra.Command) // by flagRow
	usersByName := make(map[string][]*cobra.Command)
	var frequent []*pflag.Flag
	for _, cmd := range commands {
		for _, f := range commandFlags(cmd) {
			row := flagRow(f)
			users[row] = append(users[row], cmd)
			usersByName[f.Name] = append(usersByName[f.Name], cmd)
			if len(users[row]) == minSharing {
				frequent = append(frequent, f)
			}
		}
	}
	slices.SortStableFunc(frequent, func(a, b *pflag.Flag) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), len(users[flagRow(b)])-len(users[flagRow(a)]))
	})
	for _, f := range frequent {
		title := commonFlagsTitle
		for _, key := range slices.Sorted(maps.Keys(flagSetTitles)) {
			lead := firstFlagNamed(frequent, key)
			if lead == nil {
				continue
			}
			// Commands that define the key differently may have the rest of the set, or lack it.
			own := users[flagRow(f)]
			if slices.Equal(own, users[flagRow(lead)]) || slices.Equal(own, usersByName[key]) {
				title = flagSetTitles[key]
			}
		}
		if firstFlagNamed(s.flags[title], f.Name) != nil {
			continue
		}
		s.flagTitles[flagRow(f)] = title
		if flagSetTitles[f.Name] == title {
			s.flags[title] = slices.Insert(s.flags[title], 0, f)
		} else {
			s.flags[title] = append(s.flags[title], f)
		}
	}
}

func firstFlagNamed(flags []*pflag.Flag, name string) *pflag.Flag {
	for _, f := range flags {
		if f.Name == name {
			return f
		}
	}
	return nil
}

// sections returns the sections that describe the shared flags.
func (s *sharedHelp) sections() string {
	var b strings.Builder
	b.WriteString("\n## Shared flags\n\nEach command links to those that apply to it.\n")
	for _, title := range slices.Sorted(maps.Keys(s.flags)) {
		b.WriteString("\n### " + title + "\n" + flagTable(s.flags[title]))
	}
	return b.String()
}

// describe returns the help text and the flags of cmd, with links in place of the shared flags. It
// omits cli.ZnodeHelp, because the page's introduction has the same facts.
func (s *sharedHelp) describe(cmd *cobra.Command) string {
	text := strings.ReplaceAll(cmp.Or(cmd.Long, cmd.Short+"."), cli.ZnodeHelp, "")
	var sets, common []string
	var own []*pflag.Flag
	for _, f := range commandFlags(cmd) {
		switch title := s.flagTitles[flagRow(f)]; {
		case title == "":
			own = append(own, f)
		case title == commonFlagsTitle:
			common = append(common, fmt.Sprintf("[`--%s`](#%s)", f.Name, anchor(title)))
		case !slices.Contains(sets, sectionLink(title)):
			sets = append(sets, sectionLink(title))
		}
	}
	description := "\n" + helpToMarkdown(text) + "\n" + flagTable(own)
	if links := slices.Concat(sets, common); len(links) > 0 {
		description += "\nShared: " + strings.Join(links, ", ") + ".\n"
	}
	return description
}

func sectionLink(title string) string {
	return fmt.Sprintf("[%s](#%s)", strings.ToLower(title[:1])+title[1:], anchor(title))
}

// commandFlags returns the flags of cmd that the command reference describes.
func commandFlags(cmd *cobra.Command) []*pflag.Flag {
	if hasSettings(cmd) {
		return nil
	}
	return append(flagsOf(cmd.LocalFlags()), flagsOf(cmd.InheritedFlags())...)
}

func TestReferenceDescribesSharedHelpOnce(t *testing.T) {
	root := &cobra.Command{Use: "strata"}
	for i := range minSharing + 2 {
		cmd := &cobra.Command{Use: fmt.Sprint("c", i), Run: func(*cobra.Command, []string) {},
			Long: "Purpose." + cli.ZnodeHelp}
		cmd.Flags().String("members", "", "the addresses")
		cmd.Flags().String("secret", "", "the credentials")
		if i < minSharing {
			cmd.Flags().Bool("wait", false, "the usual meaning")
		} else if i == minSharing {
			cmd.Flags().Bool("wait", false, "another meaning")
		}
		root.AddCommand(cmd)
	}
	page := cliReference(root)
	for text, want := range map[string]int{
		"the credentials": 1, "the usual meaning": 1, "another meaning": 1, "The command connects": 0,
		"`--secret": 1, "(#cluster-connection-flags)": minSharing + 2,
		"Purpose.": minSharing + 2, "[`--wait`](#common-flags)": minSharing,
	} {
		if got := strings.Count(page, text); got != want {
			t.Errorf("the page has %q %d times, want %d:\n%s", text, got, want, page)
		}
	}
}

func TestReferenceSharesTwoDefinitionsOnlyInDifferentSections(t *testing.T) {
	root := &cobra.Command{Use: "strata"}
	for i := range 2*minSharing + 2 {
		cmd := &cobra.Command{Use: fmt.Sprint("c", i), Run: func(*cobra.Command, []string) {}}
		meaning := "usual"
		if i < minSharing {
			meaning = "other"
		}
		cmd.Flags().String("members", "", meaning+" addresses")
		if i != minSharing { // keeps --wait out of the set of --members
			cmd.Flags().Bool("wait", false, meaning+" wait")
		}
		root.AddCommand(cmd)
	}
	page := cliReference(root)
	for text, want := range map[string]int{
		"usual addresses": 1, "other addresses": 1, "[`--members`](#common-flags)": minSharing,
		"usual wait": 1, "other wait": minSharing,
	} {
		if got := strings.Count(page, text); got != want {
			t.Errorf("the page has %q %d times, want %d:\n%s", text, got, want, page)
		}
	}
}
