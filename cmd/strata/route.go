package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/strata-coord/strata/coord"
)

// route is one PREFIX=TIER of the command line.
type route struct {
	prefix       string
	tier         string
	maxStaleness time.Duration // readonly only; 0: no bound
	history      int           // former versions; 0: not said; negative: none
	historyAge   time.Duration // 0: for ever
}

// coord is the route for package coord.
func (r route) coord() coord.Route {
	return coord.Route{Prefix: r.prefix, Tier: r.tier, MaxStaleness: r.maxStaleness,
		History: r.history, HistoryAge: r.historyAge}
}

// promises describes the tiers that every member has, for the table of routes.
var promises = map[string]string{
	coord.TierStrong:   "linearizable; refuses without a majority",
	coord.TierEventual: "any member accepts writes, also in a partition; members converge",
	coord.TierReadonly: "writes by the majority; reads from this member's memory, with their staleness",
}

// parseRoutes reads the routes and adds "/" as strong if no route names it. The result is sorted by
// prefix.
func parseRoutes(specs []string) ([]route, error) {
	var routes []route
	for _, spec := range specs {
		r, err := parseRoute(spec)
		if err != nil {
			return nil, fmt.Errorf("--route %q: %w", spec, err)
		}
		if promises[r.tier] == "" {
			return nil, fmt.Errorf("--route %q: no tier is called %q: there are strong, eventual "+
				"and readonly", spec, r.tier)
		}
		if slices.ContainsFunc(routes, func(o route) bool { return o.prefix == r.prefix }) {
			return nil, fmt.Errorf("--route %q: %s has a route already: keep one", spec, r.prefix)
		}
		routes = append(routes, r)
	}
	if !slices.ContainsFunc(routes, func(o route) bool { return o.prefix == "/" }) {
		routes = append(routes, route{prefix: "/", tier: coord.TierStrong})
	}
	slices.SortFunc(routes, func(a, b route) int { return strings.Compare(a.prefix, b.prefix) })
	return routes, nil
}

func (r route) String() string { return r.coord().String() }

// routesOf are a node's routes.
func routesOf(from []coord.Route) (routes []route) {
	for _, r := range from {
		routes = append(routes, route{
			r.Prefix, r.Tier, r.MaxStaleness, r.History, r.HistoryAge,
		})
	}
	return routes
}

// majorityOnly tells that no route answers without a majority.
func majorityOnly(routes []route) bool {
	return !slices.ContainsFunc(routes, func(r route) bool { return r.tier != coord.TierStrong })
}

// parseRoute reads one route. Programs may have tiers of their own, so any name will do.
func parseRoute(spec string) (route, error) {
	prefix, rest, ok := strings.Cut(spec, "=")
	if !ok {
		return route{}, fmt.Errorf("want PREFIX=TIER, like /services=eventual")
	}
	if err := checkPrefix(prefix); err != nil {
		return route{}, err
	}
	tier, options, _ := strings.Cut(rest, ",")
	r := route{prefix: prefix, tier: tier}
	for option := range strings.SplitSeq(options, ",") {
		if option == "" {
			continue
		}
		if err := r.setOption(option); err != nil {
			return route{}, err
		}
	}
	if r.historyAge > 0 && r.history < 0 {
		return route{}, errors.New("history-age says nothing without a history")
	}
	return r, nil
}

// setOption reads one KEY=VALUE behind the tier.
func (r *route) setOption(option string) error {
	key, value, _ := strings.Cut(option, "=")
	keeps := r.tier == coord.TierStrong || r.tier == coord.TierReadonly
	switch {
	case key == "max-staleness" && r.tier == coord.TierReadonly:
		d, err := time.ParseDuration(value)
		if err != nil || d <= 0 {
			return fmt.Errorf("max-staleness=%s: want a positive duration like 30s", value)
		}
		r.maxStaleness = d
	case key == "history" && keeps:
		n, err := strconv.Atoi(value)
		if value == "none" {
			n, err = -1, nil
		} else if err == nil && (n <= 0 || n > coord.MostHistory) {
			err = strconv.ErrRange
		}
		if err != nil {
			return fmt.Errorf("history=%s: want how many versions to keep, 1 to %d, or none",
				value, coord.MostHistory)
		}
		r.history = n
	case key == "history-age" && keeps:
		d, err := parseAge(value)
		if err != nil {
			return err
		}
		r.historyAge = d
	default:
		return fmt.Errorf("no option %q for the tier %s: there are history=NUMBER and "+
			"history-age=DURATION, for strong and readonly, and max-staleness=DURATION, for "+
			"readonly", key, r.tier)
	}
	return nil
}

// parseAge reads a duration that may be in days.
func parseAge(text string) (time.Duration, error) {
	const day, most = 24 * time.Hour, 100 * 365
	d, err := time.ParseDuration(text)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		var n int
		if n, err = strconv.Atoi(days); n <= most {
			d = time.Duration(n) * day
		}
	}
	if err != nil || d < time.Millisecond || d%time.Millisecond != 0 || d > most*day {
		return 0, fmt.Errorf("history-age=%s: want a duration like 90d or 12h", text)
	}
	return d, nil
}

func checkPrefix(p string) error {
	switch {
	case !strings.HasPrefix(p, "/"):
		return fmt.Errorf("the prefix %q does not begin with a slash", p)
	case p == "/":
		return nil
	case strings.HasSuffix(p, "/") || strings.Contains(p, "//"):
		return fmt.Errorf("the prefix %q has an empty component", p)
	case p == "/zookeeper" || strings.HasPrefix(p, "/zookeeper/"):
		return fmt.Errorf("%s is the server's own", p)
	}
	return nil
}

func printRoutes(w io.Writer, routes []route) error {
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(t, "PREFIX\tTIER\tPROMISE")
	for _, r := range routes {
		promise := cmp.Or(promises[r.tier], "what the program's own tier promises")
		if r.maxStaleness > 0 {
			promise += fmt.Sprintf("; refuses beyond %v", r.maxStaleness)
			if r.maxStaleness < coord.LeastStaleness {
				promise += fmt.Sprintf(" (warning: below %v, reads may fail on a healthy cluster)",
					coord.LeastStaleness)
			}
		}
		if r.history > 0 {
			_, options, _ := strings.Cut(r.coord().String(), ",history")
			promise += "; history" + options
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", r.prefix, r.tier, promise)
	}
	return t.Flush()
}
