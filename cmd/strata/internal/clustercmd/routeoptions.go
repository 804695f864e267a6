package clustercmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/clusterconf"
)

// warnOfRemovedOptions names each option that applies to a prefix before a route change, but not
// after it. That includes the options that a new prefix had from the route above it.
func warnOfRemovedOptions(w io.Writer, before, after []coord.Route) error {
	var prefixes []string
	for _, r := range slices.Concat(before, after) {
		prefixes = append(prefixes, r.Prefix)
	}
	slices.Sort(prefixes)
	var text strings.Builder
	for _, prefix := range slices.Compact(prefixes) {
		kept := optionsAt(after, prefix)
		for _, option := range optionsAt(before, prefix) {
			if !slices.ContainsFunc(kept, func(o string) bool { return nameOf(o) == nameOf(option) }) {
				fmt.Fprintf(&text, "warning: the change removes the option %s from %s\n", option,
					cli.Quote(prefix))
			}
		}
	}
	return cli.PrintText(w, text.String())
}

// optionsAt returns the options of the route that serves path, in the syntax of --route.
func optionsAt(routes []coord.Route, path string) []string {
	best := clusterconf.Lookup(routes, path)
	best.Prefix = "" // may contain commas
	return strings.Split(best.String(), ",")[1:]
}

func nameOf(option string) string {
	name, _, _ := strings.Cut(option, "=")
	return name
}
