package routing

import (
	"fmt"
	"strings"
)

// RoutesError reports that a member's configured routes store some path in a different tier than
// its cluster's routes, so that its clients would see different znodes.
type RoutesError struct {
	Told, Cluster []Route // the configured routes and the cluster's
	// By is the member that reported the cluster's routes. It is empty if they come from the local
	// data directory or log.
	By string
}

func (e *RoutesError) Error() string {
	var what []string
	for _, d := range differences(e.Told, e.Cluster, sameTree) {
		what = append(what, fmt.Sprintf("%s is %s for this member and %s in its cluster",
			d.prefix, d.a.Tier, d.b.Tier))
	}
	by := "according to its data directory"
	if e.By != "" {
		by = "as member " + e.By + " says"
	}
	return fmt.Sprintf("the configured routes differ from the cluster's: %s, %s: clients would see different znodes. Start the member with the cluster's routes, or with none to adopt them; \"strata routes\" shows and changes them", strings.Join(what, ", "), by)
}

// DisputeError reports that two members cannot form a cluster, because their configured routes
// disagree about which tier stores some path.
type DisputeError struct {
	Members [2]string
	Routes  [2][]Route
}

func (e *DisputeError) Error() string {
	var what []string
	for _, d := range differences(e.Routes[0], e.Routes[1], sameTree) {
		what = append(what, fmt.Sprintf("%s is %s for member %s and %s for member %s", d.prefix,
			d.a.Tier, e.Members[0], d.b.Tier, e.Members[1]))
	}
	return fmt.Sprintf("the members have conflicting routes: %s: restart one of them with the routes of the other", strings.Join(what, ", "))
}
