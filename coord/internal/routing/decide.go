package routing

import (
	"slices"
	"strings"
)

// offer is the cluster-wide settings as one member reports them to another: the request and
// response of peerrpc.MethodSettings. Fields may be added.
type offer struct {
	Member string `json:"member"`
	// Cluster is the cluster that the member belongs to or is joining, if any.
	Cluster string `json:"cluster,omitempty"`
	// Joined is set if the member belongs to a cluster. Old is set if it already belonged to one
	// when its process started.
	Joined bool `json:"joined,omitempty"`
	Old    bool `json:"old,omitempty"`
	// Runs holds the settings that the member currently uses. A nonzero revision means that they
	// were committed to the Raft log.
	Runs Settings `json:"runs"`
	// Alone holds the settings that the member would use without any peers: those that the operator
	// configured, with defaults for the rest.
	Alone Settings `json:"alone"`
	// Told holds only the settings that the operator configured explicitly on the member, without
	// defaults.
	Told Settings `json:"told"`
	// Named is AgreementConfig.Named.
	Named []Route `json:"named,omitempty"`
	// EvenVoters is the result of Agreement.EvenVoters.
	EvenVoters bool `json:"even_voters,omitempty"`
}

// wanted returns the routes that the member's configuration asks of a cluster with the given ones.
func (x *offer) wanted(cluster []Route) []Route {
	if len(x.Told.Routes) > 0 {
		return x.Told.Routes
	}
	return override(cluster, x.Named)
}

// checkRoutes returns a *RoutesError if the member must not use the cluster's routes, which the
// member named by has reported. Named routes bind a member only until it has used committed ones,
// because it must be able to restart after a route change.
func (x *offer) checkRoutes(cluster []Route, by string) error {
	wanted := x.wanted(cluster)
	if SameTrees(wanted, cluster) || len(x.Told.Routes) == 0 && x.Runs.Revision > 0 {
		return nil
	}
	return &RoutesError{Told: wanted, Cluster: cluster, By: by}
}

// decide returns the settings that the member described by me must use. In order of precedence,
// they are:
//
//   - the committed settings with the highest revision;
//   - those that the cluster's members use, if none are committed, as in data that release 0.1.0
//     stored;
//   - during a bootstrap, the explicit or else the default settings of the first member by name.
//
// It returns a *RoutesError if this member's routes expose different znodes, and a *DisputeError
// if the members of a bootstrap disagree.
func decide(me *offer, others []offer) (Settings, error) {
	all := append(slices.Clone(others), *me)
	slices.SortStableFunc(all, func(a, b offer) int { return strings.Compare(a.Member, b.Member) })
	from := me
	for i := range all {
		if x := &all[i]; x.Runs.Revision > from.Runs.Revision {
			from = x
		}
	}
	if from.Runs.Revision == 0 && !me.Joined {
		if i := slices.IndexFunc(all, func(x offer) bool { return x.Joined }); i >= 0 {
			from = &all[i]
		}
	}
	s := from.Runs.clone()
	forming := s.Revision == 0 && !from.Joined
	if forming {
		s = all[0].Alone.clone()
		if err := s.mergeExplicit(all); err != nil {
			return s, err
		}
	}
	by := from.Member
	if from == me {
		by = ""
	}
	if err := me.checkRoutes(s.Routes, by); err != nil {
		return s, err
	}
	if s.Revision > 0 || !me.Joined {
		return s, nil
	}
	for i := range others {
		if x := &others[i]; x.Joined && len(differences(s.Routes, x.Runs.Routes, sameTree)) > 0 {
			return s, &RoutesError{Told: s.Routes, Cluster: x.Runs.Routes, By: x.Member}
		}
	}
	return s, nil
}

// mergeExplicit combines the settings that operators configured on the members that are
// bootstrapping a cluster. Exact routes take precedence over named ones, which they must satisfy.
// Without exact routes, all members that name routes must arrive at the same trees.
func (s *Settings) mergeExplicit(all []offer) error {
	first := slices.IndexFunc(all, func(x offer) bool { return len(x.Told.Routes) > 0 })
	exact := first >= 0
	if exact {
		s.Routes = slices.Clone(all[first].Told.Routes)
	} else if first = slices.IndexFunc(all, func(x offer) bool { return len(x.Named) > 0 }); first >= 0 {
		s.Routes = slices.Clone(all[first].Alone.Routes)
	}
	for i := range all {
		x := &all[i]
		wanted := x.wanted(s.Routes)
		if !exact && len(x.Named) > 0 {
			wanted = x.Alone.Routes
		}
		if !SameTrees(s.Routes, wanted) {
			return &DisputeError{Members: [2]string{all[first].Member, x.Member},
				Routes: [2][]Route{s.Routes, wanted}}
		}
	}
	if i := slices.IndexFunc(all,
		func(x offer) bool { return x.Told.timeouts() != timeouts{} }); i >= 0 {
		s.setTimeouts(all[i].Told.timeouts())
	}
	return nil
}
