package trafficcmd

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
)

func registerFilter(f *api.TrafficFilter, flags *pflag.FlagSet) {
	flags.StringVar(&f.Path, "path", "", "include only requests for `PATH` and its descendants")
	flags.StringVar(&f.Client, "client", "",
		"include only requests from this IP `ADDRESS` or network, such as 10.0.0.0/24")
	flags.StringVar(&f.Tag, "tag", "",
		"include only clients that identify themselves with this `TAG`")
	flags.StringVar(&f.Identity, "identity", "",
		"include only clients authenticated as `SCHEME:ID`, such as digest:alice")
	flags.StringVar(&f.Op, "op", "", "include only this `OPERATION`, such as getData")
	cli.DurationVar(flags, &f.Slower, "slower", 0,
		"include only requests that took at least `DURATION`")
}

func printRequest(w io.Writer, x *api.RequestRecord, output string) error {
	if output == "json" {
		return cli.PrintJSONLine(w, x)
	}
	if x.Dropped > 0 {
		return cli.PrintText(w, fmt.Sprintf(
			"... %d requests omitted because they arrived too quickly\n", x.Dropped))
	}
	took := "no reply"
	if d, ok := x.Took(); ok {
		took = millis(book.Millis(d)) + " ms"
	}
	line := fmt.Sprintf("%s  %-21s  %9s  %-12s %s", x.Time.Local().Format("15:04:05.000000"),
		x.Client,
		took, x.Op, quotedPath(x.Path))
	if x.Error != "" {
		line += "  " + x.Error
	}
	if x.Tag != "" {
		line += "  (" + quotedPath(x.Tag) + ")"
	}
	if x.Agent != "" {
		line += "  through " + cli.Quote(x.Agent)
	}
	return cli.PrintText(w, line+"\n")
}

// quotedPath quotes a path if it has characters that need escaping.
func quotedPath(path string) string {
	if q := fmt.Sprintf("%q", path); q != `"`+path+`"` {
		return q
	}
	return path
}

// trafficText formats a report. note has optional lines about its coverage and latencies.
func trafficText(r *book.Report, note string) string {
	var b strings.Builder
	t := &r.Total
	fmt.Fprintf(&b, "%d requests in %s", t.Requests,
		time.Duration(r.Seconds()*float64(time.Second)).
			Round(time.Millisecond))
	if s := r.Seconds(); s > 0 {
		fmt.Fprintf(&b, " (%.0f/s)", float64(t.Requests)/s)
	}
	fmt.Fprintf(&b, "; %d errors, %d without a response, %d watch events", t.Errors, t.Unanswered,
		t.Events)
	if t.Held > 0 {
		fmt.Fprintf(&b, "; %d throttled by rate limits", t.Held)
	}
	b.WriteString("\n" + note)
	members := r.Members
	if len(members) == 1 {
		members = nil // the note names the member
	}
	for _, x := range []struct {
		name string
		rows []book.Row
	}{{"MEMBER", members}, {"OPERATION", r.Operations}, {"PATH", r.Paths}, {"CLIENT", r.Clients},
		{"SESSION", r.Sessions}, {"IDENTITY", r.Identities}, {"TAG", r.Tags}, {"AGENT", r.Agents}} {
		if len(x.rows) > 0 {
			b.WriteByte('\n')
			writeTable(&b, x.name, x.rows, t.Held > 0, len(members) > 0)
		}
	}
	return b.String()
}

// writeTable formats one table of a report, optionally with the throttled requests and the members.
func writeTable(b *strings.Builder, title string, rows []book.Row, held, members bool) {
	names, width := make([]string, len(rows)), len(title)
	hasVia := false
	for i := range rows {
		names[i] = quotedPath(rows[i].Name) + clientSuffix(&rows[i])
		width = max(width, min(utf8.RuneCountInString(names[i]), maxNameWidth))
		hasVia = hasVia || viaText(rows[i].Via, members) != ""
	}
	last := func(name, via string) string {
		if via == "" {
			return name
		}
		return fmt.Sprintf("%-*s  %s", width, name, via)
	}
	head := "REQUESTS\tERRORS\t"
	if held {
		head += "THROTTLED\t"
	}
	if hasVia {
		title = last(title, "RECEIVED BY")
	}
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, head+"IN\tOUT\tWATCHES\tEVENTS\tP50 MS\tP95 MS\tP99 MS\t  "+title)
	for i := range rows {
		y := &rows[i]
		fmt.Fprintf(w, "%d\t%d\t", y.Requests, y.Errors)
		if held {
			fmt.Fprintf(w, "%d\t", y.Held)
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\t%s\t%s\t  %s\n",
			cli.FormatBytes(y.BytesIn), cli.FormatBytes(y.BytesOut), y.Watches, y.Events,
			millis(y.P50), millis(y.P95), millis(y.P99), last(names[i], viaText(y.Via, members)))
	}
	_ = w.Flush() // writing to a strings.Builder cannot fail
}

// maxNameWidth limits how far one long name moves the last column of a table.
const maxNameWidth = 60

// viaText formats the agents and, optionally, the members that received the requests of a row.
func viaText(via *book.Via, members bool) string {
	if via == nil {
		return ""
	}
	var parts []string
	if members && len(via.Members) > 0 {
		parts = append(parts, cli.Quote(strings.Join(via.Members, ", ")))
	}
	if len(via.Agents) > 0 {
		agents := cli.Quote(strings.Join(via.Agents, "; "))
		if via.MoreAgents {
			agents += "; and others"
		}
		parts = append(parts, "(through "+agents+")")
	}
	return strings.Join(parts, " ")
}

// clientSuffix formats the address and tag of a session's client.
func clientSuffix(r *book.Row) (text string) {
	if r.Client != "" {
		text += "  " + cli.Quote(r.Client)
	}
	if r.Tag != "" {
		text += "  (" + quotedPath(r.Tag) + ")"
	}
	return text
}

// busySessionText describes the client of a session, and its share of the requests.
func busySessionText(r *book.Report, row *book.Row) string {
	who := "Session " + cli.Quote(row.Name)
	if row.Client != "" {
		who += " of " + cli.Quote(row.Client)
	}
	if row.Tag != "" {
		who += " (" + quotedPath(row.Tag) + ")"
	}
	text := fmt.Sprintf("\nBUSIEST SESSION\n* %s sent %d requests (%d%% of all)", who, row.Requests,
		100*row.Requests/max(r.Total.Requests, row.Requests, 1))
	if row.Via != nil && len(row.Via.Agents) > 0 {
		text += " through " + cli.Quote(row.Via.Agents[0])
	}
	if row.Held > 0 {
		text += fmt.Sprintf(". Rate limits have delayed %d of them", row.Held)
	}
	return text + ".\n"
}

// adviceText formats the detected inefficient access patterns. Given the current time, it adds when
// each was last seen. The cure function, if not nil, supplies a suggested mitigation for each.
func adviceText(
	found []advice.Finding, now time.Time, cure func(*advice.Finding) string,
) string {
	if len(found) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\nINEFFICIENT ACCESS PATTERNS\n")
	for i := range found {
		what := fmt.Sprintf("%q", found[i].What)
		fmt.Fprintf(&b, "* %s.", what[1:len(what)-1])
		if !now.IsZero() {
			fmt.Fprintf(&b, " Last seen %v ago.",
				max(time.Second, now.Sub(found[i].Last).Round(time.Second)))
		}
		if found[i].Member != "" {
			fmt.Fprintf(&b, " Detected by member %s.", cli.Quote(found[i].Member))
		}
		b.WriteString("\n  " + found[i].Advice + "\n")
		if cure != nil {
			b.WriteString(cure(&found[i]))
		}
	}
	return b.String()
}

// millis formats a duration with about three significant digits.
func millis(m book.Millis) string {
	switch ms := time.Duration(m).Seconds() * 1000; {
	case ms >= 100:
		return fmt.Sprintf("%.0f", ms)
	case ms >= 10:
		return fmt.Sprintf("%.1f", ms)
	default:
		return fmt.Sprintf("%.2f", ms)
	}
}
