// Package routespec parses routes of the form PREFIX=TIER[,OPTION...], and converts them between
// the types of packages coord and admin.
package routespec

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord"
)

// Route is a parsed route specification.
type Route struct {
	Prefix       string
	Tier         string
	MaxStaleness time.Duration // only for the readonly tier; 0 means no limit
	History      int           // versions to keep; 0: unspecified; negative: none
	HistoryAge   time.Duration // how long to keep versions; 0 means no limit
}

// ToCoord converts r to a coord.Route.
func (r Route) ToCoord() coord.Route {
	return coord.Route{Prefix: r.Prefix, Tier: r.Tier, MaxStaleness: r.MaxStaleness,
		History: r.History, HistoryAge: r.HistoryAge}
}

// Promises describes the guarantees of the built-in tiers.
var Promises = map[string]string{
	coord.TierStrong:   "linearizable; unavailable without a quorum",
	coord.TierEventual: "any member accepts writes, even during a partition; members converge",
	coord.TierReadonly: "writes need a quorum; reads are local and report their staleness",
}

// ParseAll reads the routes and adds "/" as strong if no route names it. The result is sorted by
// prefix.
func ParseAll(specs []string) ([]Route, error) {
	var routes []Route
	for _, spec := range specs {
		r, err := Parse(spec)
		if err != nil {
			return nil, fmt.Errorf("--route %q: %w", spec, err)
		}
		if Promises[r.Tier] == "" {
			return nil, fmt.Errorf("--route %q: unknown tier %q: want strong, eventual or readonly", spec, r.Tier)
		}
		if slices.ContainsFunc(routes, func(o Route) bool { return o.Prefix == r.Prefix }) {
			return nil, fmt.Errorf("--route %q: duplicate route for %s: specify it only once",
				spec, r.Prefix)
		}
		routes = append(routes, r)
	}
	if !slices.ContainsFunc(routes, func(o Route) bool { return o.Prefix == "/" }) {
		routes = append(routes, Route{Prefix: "/", Tier: coord.TierStrong})
	}
	slices.SortFunc(routes, func(a, b Route) int { return strings.Compare(a.Prefix, b.Prefix) })
	return routes, nil
}

func (r Route) String() string { return r.ToCoord().String() }

// FromCoord converts the routes of a node.
func FromCoord(from []coord.Route) (routes []Route) {
	for _, r := range from {
		routes = append(routes, Route{
			r.Prefix, r.Tier, r.MaxStaleness, r.History, r.HistoryAge,
		})
	}
	return routes
}

// MajorityOnly reports whether every route needs a quorum.
func MajorityOnly(routes []Route) bool {
	return !slices.ContainsFunc(routes, func(r Route) bool { return r.Tier != coord.TierStrong })
}

// Parse parses one route. It accepts any tier name, because applications can define tiers.
func Parse(spec string) (Route, error) {
	prefix, rest, ok := strings.Cut(spec, "=")
	if !ok {
		return Route{}, fmt.Errorf("invalid route: want PREFIX=TIER, like /services=eventual")
	}
	if err := CheckPrefix(prefix); err != nil {
		return Route{}, err
	}
	tier, options, _ := strings.Cut(rest, ",")
	r := Route{Prefix: prefix, Tier: tier}
	for option := range strings.SplitSeq(options, ",") {
		if option == "" {
			continue
		}
		if err := r.setOption(option); err != nil {
			return Route{}, err
		}
	}
	if r.HistoryAge > 0 && r.History < 0 {
		return Route{}, errors.New("history-age requires the history option")
	}
	return r, nil
}

// setOption parses one KEY=VALUE option.
func (r *Route) setOption(option string) error {
	key, value, _ := strings.Cut(option, "=")
	keeps := r.Tier == coord.TierStrong || r.Tier == coord.TierReadonly
	switch {
	case key == "max-staleness" && r.Tier == coord.TierReadonly:
		d, err := time.ParseDuration(value)
		if err != nil || d <= 0 {
			return fmt.Errorf("max-staleness=%s: want a positive duration like 30s", value)
		}
		r.MaxStaleness = d
	case key == "history" && keeps:
		n, err := strconv.Atoi(value)
		if value == "none" {
			n, err = -1, nil
		} else if err == nil && (n <= 0 || n > coord.MostHistory) {
			err = strconv.ErrRange
		}
		if err != nil {
			return fmt.Errorf("history=%s: want the number of versions to keep, from 1 to %d, or none",
				value, coord.MostHistory)
		}
		r.History = n
	case key == "history-age" && keeps:
		d, err := parseAge(value)
		if err != nil {
			return err
		}
		r.HistoryAge = d
	default:
		return fmt.Errorf("unknown option %q for the %s tier: strong and readonly support history=NUMBER and history-age=DURATION, and readonly also supports max-staleness=DURATION", key, r.Tier)
	}
	return nil
}

// parseAge parses a Go duration, or a whole number of days such as "90d".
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

func CheckPrefix(p string) error {
	switch {
	case !strings.HasPrefix(p, "/"):
		return fmt.Errorf("the prefix %q does not begin with a slash", p)
	case p == "/":
		return nil
	case strings.HasSuffix(p, "/") || strings.Contains(p, "//"):
		return fmt.Errorf("the prefix %q has an empty component", p)
	case p == "/zookeeper" || strings.HasPrefix(p, "/zookeeper/"):
		return fmt.Errorf("%s is reserved for the server", p)
	}
	return nil
}

// FromAdmin converts routes from the admin API.
func FromAdmin(from []admin.Route) (routes []Route) {
	for _, r := range from {
		x := Route{Prefix: r.Prefix, Tier: r.Tier, History: r.History}
		x.MaxStaleness, _ = time.ParseDuration(r.MaxStaleness) // an empty string yields 0
		x.HistoryAge, _ = time.ParseDuration(r.HistoryAge)     // an empty string yields 0
		routes = append(routes, x)
	}
	return routes
}

// ToAdmin converts routes for the admin API.
func ToAdmin(from []coord.Route) (routes []admin.Route) {
	for _, r := range from {
		t := admin.Route{Prefix: r.Prefix, Tier: r.Tier, History: r.History}
		if r.MaxStaleness > 0 {
			t.MaxStaleness = r.MaxStaleness.String()
		}
		if r.HistoryAge > 0 {
			t.HistoryAge = r.HistoryAge.String()
		}
		routes = append(routes, t)
	}
	return routes
}
