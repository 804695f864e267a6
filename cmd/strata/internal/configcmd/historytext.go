package configcmd

import (
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/tiers"
)

// logText formats a history with one line per version.
func logText(list []tiers.Revision) string {
	var b strings.Builder
	t := tabwriter.NewWriter(&b, 0, 0, 3, ' ', 0)
	fmt.Fprintln(t, "VERSION\tWHEN\tSIZE\tWHO\tMESSAGE")
	for i := range list {
		r := &list[i]
		what := cli.FormatSize(int64(r.Size))
		if r.Deleted {
			what = "deleted"
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\n", r.Number, r.Time.Local().Format(time.DateTime), what,
			authorText(r), oneLine(r.Note))
	}
	_ = t.Flush() // writing to a strings.Builder cannot fail
	lines := strings.Split(b.String(), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return strings.Join(lines, "\n")
}

// revisionText formats the metadata of one version.
func revisionText(path string, r *tiers.Revision) string {
	text := fmt.Sprintf("version  %d of %s\nwhen     %s\nwho      %s\n", r.Number, path,
		r.Time.Local().Format(time.RFC3339), authorText(r))
	if r.Member != "" {
		text += "member   " + r.Member + "\n"
	}
	if r.Note != "" {
		text += "message  " + oneLine(r.Note) + "\n"
	}
	if r.Deleted {
		text += "deleted\n"
	}
	return text + "\n"
}

// authorText formats the identities that wrote a version, listing user names before IP addresses.
func authorText(r *tiers.Revision) string {
	var names, addresses []string
	for _, id := range r.Who {
		switch id.Scheme {
		case "ip":
			addresses = append(addresses, id.ID)
		case "super":
			names = append(names, "super")
		default:
			names = append(names, oneLine(id.ID))
		}
	}
	switch all := append(names, addresses...); {
	case len(all) > 0:
		return strings.Join(all, " ")
	case r.Member != "":
		return "application on member " + r.Member
	}
	return "-"
}

// oneLine quotes untrusted text if it has characters that a terminal would interpret.
func oneLine(text string) string {
	strange := func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }
	if strings.ContainsFunc(text, strange) {
		return strconv.Quote(text)
	}
	return text
}
