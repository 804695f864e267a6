package servicescmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

// withheldText describes a service for which [servicejson.Withheld] is true.
const withheldText = "callers get no instances, because the service fails closed"

// printInstances prints a service as a table.
func printInstances(w io.Writer, s *servicejson.Service, now time.Time) error {
	if text := ruleText(s); text != "" {
		fmt.Fprintln(w, text)
	}
	rows := [][]string{{"ID", "ADDRESS", "STATE", "SINCE", "ZONE", "VERSION", "WEIGHT", "WHY"}}
	for _, i := range s.Instances {
		weight := ""
		if i.Weight != 1 {
			weight = strconv.FormatFloat(i.Weight, 'g', -1, 64)
		}
		id := i.ID
		if id == i.Address {
			id = ""
		}
		rows = append(rows, []string{id, i.Address, i.State.String(), cli.FormatAge(i.Since, now),
			i.Zone,
			i.Version, weight, reason(&i)})
	}
	for _, row := range rows[1:] {
		if row[0] == "" && slices.ContainsFunc(rows[1:],
			func(r []string) bool { return r[0] != "" }) {
			row[0] = row[1]
		}
	}
	return cli.PrintTable(w, rows)
}

// reason formats the author and the cause of an instance's state.
func reason(i *servicejson.Instance) string {
	if i.By == "" || i.Why == "" {
		return i.By + i.Why
	}
	return i.By + ": " + i.Why
}

// ruleText explains why the listed instances differ from the registered ones, if they do.
func ruleText(s *servicejson.Service) string {
	if s.RuleWhy == "" {
		return ""
	}
	text := s.Rule + " " + cli.Quote(s.RuleWhy)
	if s.Withheld {
		text += "; " + withheldText
	}
	return text
}

// follow prints the instances of a service, and then each change, until ctx ends.
func follow(
	ctx context.Context, out io.Writer, w *discovery.Watcher, name, format string,
) error {
	known := make(map[string]string)
	rule := ""
	for s := range servicejson.Follow(ctx, name, w) {
		var err error
		if format == "json" {
			err = cli.PrintJSONLine(out, s)
		} else {
			err = cli.PrintText(out, changeText(s, known, &rule))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// changeText returns a line for each service instance that was added, changed or removed. known
// holds the last line printed for each instance ID, and rule holds the last result of ruleText.
func changeText(s *servicejson.Service, known map[string]string, rule *string) string {
	var lines strings.Builder
	if text := ruleText(s); text != *rule {
		*rule = text
		if text == "" {
			text = s.Rule
		}
		lines.WriteString(text + "\n")
	}
	gone := s.Removed
	if s.Instances != nil {
		there := make(map[string]bool, len(s.Instances))
		for _, i := range s.Instances {
			there[i.ID] = true
		}
		for id := range known {
			if !there[id] {
				gone = append(gone, id)
			}
		}
		slices.Sort(gone)
	}
	for _, i := range slices.Concat(s.Instances, s.Changed) {
		text := instanceText(&i)
		// Print a draining instance only if its line has changed, to avoid a duplicate. One drain
		// causes two updates: one of the service's settings, and one of the instance's own znode.
		if i.State != discovery.Draining || known[i.ID] != text {
			lines.WriteString(text + "\n")
		}
		known[i.ID] = text
	}
	for _, id := range gone {
		delete(known, id)
		lines.WriteString("gone " + cli.Quote(id) + "\n")
	}
	return lines.String()
}

// instanceText formats an instance as one line: STATE ID [KEY=VALUE...].
func instanceText(i *servicejson.Instance) string {
	words := []string{i.State.String(), cli.Quote(i.ID)}
	for _, x := range []struct{ name, value string }{{"address", i.Address}, {"zone", i.Zone},
		{"version", i.Version}, {"why", reason(i)}} {
		if x.value != "" && x.value != i.ID {
			x.value = cli.Quote(x.value)
			if x.name == "why" {
				x.value = strconv.Quote(reason(i))
			}
			words = append(words, x.name+"="+x.value)
		}
	}
	return strings.Join(words, " ")
}
