package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/clusterconf"
)

// FormatSize formats a byte count as a whole number with a unit.
func FormatSize(n int64) string {
	switch {
	case n < 10<<10:
		return fmt.Sprintf("%d bytes", n)
	case n < 10<<20:
		return fmt.Sprintf("%d KiB", n>>10)
	}
	return fmt.Sprintf("%d MiB", n>>20)
}

// PrintError writes err on one line.
func PrintError(w io.Writer, err error) {
	fmt.Fprintf(w, "strata: %s\n", strings.Join(strings.Fields(err.Error()), " "))
}

// CheckOutput validates the value of --output.
func CheckOutput(format string) error {
	if format != "text" && format != "json" {
		return fmt.Errorf("--output %q: want text or json", format)
	}
	return nil
}

// PrintJSON writes v as indented JSON.
func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// PrintRoutes writes a table of routes, with the guarantee of each route's tier.
func PrintRoutes(w io.Writer, routes []coord.Route) error {
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(t, "PREFIX\tTIER\tGUARANTEE")
	for _, r := range routes {
		promise := cmp.Or(clusterconf.TierGuarantees[r.Tier], "this route uses a custom tier, whose guarantees the application defines")
		if r.MaxStaleness > 0 {
			promise += fmt.Sprintf("; max staleness %v", r.MaxStaleness)
			if r.MaxStaleness < coord.LeastStaleness {
				promise += fmt.Sprintf(" (warning: below %v, reads may fail on a healthy cluster)",
					coord.LeastStaleness)
			}
		}
		if r.AllowLocks {
			promise += "; allow-locks (a lock can have several holders)"
		}
		if r.History > 0 {
			history := coord.Route{History: r.History, HistoryAge: r.HistoryAge}
			_, options, _ := strings.Cut(history.String(), ",")
			promise += "; " + options
		}
		if r.Changes > 0 {
			promise += "; changes=" + clusterconf.FormatSize(r.Changes)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", r.Prefix, r.Tier, promise)
	}
	return t.Flush()
}

// PrintTable prints rows, of which the first is the header. It omits empty columns.
func PrintTable(w io.Writer, rows [][]string) error {
	var text strings.Builder
	t := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		var cells []string
		for n, cell := range row {
			if slices.ContainsFunc(rows[1:], func(r []string) bool { return r[n] != "" }) {
				cells = append(cells, Quote(cell))
			}
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	var lines strings.Builder
	for line := range strings.Lines(text.String()) {
		lines.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return PrintText(w, lines.String())
}

// Quote quotes untrusted text if it has characters that a terminal would interpret.
func Quote(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

// FormatAge formats the time from since to now in its largest unit.
func FormatAge(since, now time.Time) string {
	if since.IsZero() {
		return ""
	}
	d := max(now.Sub(since), 0)
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}

// FormatBytes formats a byte count with a binary unit, such as "1.5 MiB".
func FormatBytes(n int64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	f := float64(n) / unit
	for _, name := range []string{"KiB", "MiB", "GiB"} {
		if f < unit {
			return fmt.Sprintf("%.1f %s", f, name)
		}
		f /= unit
	}
	return fmt.Sprintf("%.1f TiB", f)
}

// PrintJSONLine writes v as one line of JSON.
func PrintJSONLine(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return WrapWriteError(e.Encode(v))
}

// PrintText writes text to w, which is a command's stdout.
func PrintText(w io.Writer, text string) error {
	_, err := io.WriteString(w, text)
	return WrapWriteError(err)
}

// WrapWriteError labels err as a failure to write to stdout. It returns nil if err is nil.
func WrapWriteError(err error) error {
	if err != nil {
		return fmt.Errorf("write to stdout: %w", err)
	}
	return nil
}

// OutputFlag adds the --output (-o) flag. Commands validate its value with CheckOutput.
func OutputFlag(f *pflag.FlagSet, format *string) {
	f.StringVarP(format, "output", "o", "text", "output `FORMAT`: text or json")
}

// PrintAs prints v as JSON if format is "json". Otherwise it prints text.
func PrintAs(w io.Writer, format string, v any, text string) error {
	if err := CheckOutput(format); err != nil {
		return err
	}
	if format == "json" {
		return PrintJSONLine(w, v)
	}
	return PrintText(w, text)
}
