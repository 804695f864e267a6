package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

const (
	// The reply to usageQuery is keyed by the name of the limit.
	usageQuery clusterquery.Kind[struct{}, map[string]api.LimitUsage] = "limit-usage"
	trialQuery clusterquery.Kind[trialArgs, trialReply]               = "limit-trial"
)

const (
	// maxTrialClients limits the clients in the result of a dry run on all members.
	maxTrialClients = 10_000
	// maxTrialBytes limits the approximate size of the clients in one trialReply, before escaping.
	maxTrialBytes = 600 << 10
)

// Connect lets c query the members, and respond to their queries. It must be called before c serves
// requests.
func (c *Limits) Connect(queries *clusterquery.Service) {
	c.queries = queries
	clusterquery.Handle(queries, usageQuery, c.replyUsage)
	clusterquery.Handle(queries, trialQuery, c.replyTrial)
}

func (c *Limits) replyUsage(
	context.Context, []tiers.Identity, struct{},
) (map[string]api.LimitUsage, error) {
	usage := make(map[string]api.LimitUsage)
	list := c.list()
	for i := range list {
		usage[list[i].Name()] = list[i].LimitUsage
	}
	return usage, nil
}

// ServeClusterList serves GET /v1/limits/cluster.
func (c *Limits) ServeClusterList(w http.ResponseWriter, r *http.Request) {
	serveResult(w, r, c.listCluster)
}

// listCluster lists the limits that this process knows, with their statistics at all members.
func (c *Limits) listCluster(r *http.Request) (trafficjson.LimitList, error) {
	result, err := askMembers(r, c.queries, usageQuery, struct{}{}, 0)
	if err != nil {
		return trafficjson.LimitList{}, err
	}
	list := c.list()
	for i := range list {
		members := []api.MemberLimitUsage{}
		for _, reply := range result.Replies {
			if usage, ok := reply.Value[list[i].Name()]; ok {
				members = append(members, api.MemberLimitUsage{Member: reply.Member, LimitUsage: usage})
			}
		}
		list[i].Cluster = new(sumUsage(members))
	}
	return trafficjson.LimitList{Limits: list, Coverage: result.Coverage}, nil
}

// sumUsage combines the statistics of a limit at several members.
func sumUsage(members []api.MemberLimitUsage) api.ClusterLimitUsage {
	slices.SortStableFunc(members, func(a, b api.MemberLimitUsage) int {
		return cmp.Compare(b.Held, a.Held)
	})
	sum := api.ClusterLimitUsage{Members: members}
	for _, m := range members {
		sum.Held += m.Held
		sum.HeldMS += m.HeldMS
		sum.Waiting += m.Waiting
		sum.Latest = cmp.Or(sum.Latest, m.Latest)
		sum.HasWatches = max(sum.HasWatches, m.HasWatches)
		sum.HasSessions = max(sum.HasSessions, m.HasSessions)
	}
	return sum
}

type trialReply struct {
	trafficjson.Trial
	ListenersOnly bool `json:"listeners_only,omitempty"` // see Traffic.ListenersOnly
}

func (c *Limits) replyTrial(
	ctx context.Context, _ []tiers.Identity, args trialArgs,
) (reply trialReply, err error) {
	onlyAgents := c.Requests.forwarded.separate.Load() != nil && !clusterquery.IsLocal(ctx)
	reply.Trial, err = c.try(ctx, args, func(r *traffic.Request) bool {
		return !onlyAgents || r.Agent != ""
	})
	reply.ListenersOnly = c.Requests.ListenersOnly.Load()
	const overhead = 60 // of the JSON of one client, in addition to its strings
	free := maxTrialBytes
	for i, v := range reply.Clients {
		free -= overhead + len(v.Client) + len(v.Session) + len(v.Identity) + len(v.Tag) + len(v.Agent)
		if free < 0 {
			reply.Clients, reply.Omitted = reply.Clients[:i], len(reply.Clients)-i
			break
		}
	}
	return reply, err
}

// ServeClusterTrial serves GET /v1/limits/cluster/trial.
func (c *Limits) ServeClusterTrial(w http.ResponseWriter, r *http.Request) {
	serveResult(w, r, c.tryCluster)
}

// tryCluster performs a dry run of a rate limit on all members at the same time.
func (c *Limits) tryCluster(r *http.Request) (trafficjson.Trial, error) {
	args, err := parseTrial(r.URL.Query())
	if err != nil {
		return trafficjson.Trial{}, err
	}
	result, err := askMembers(r, c.queries, trialQuery, args, args.During)
	if err != nil {
		return trafficjson.Trial{}, err
	}
	all := trafficjson.Trial{Limit: args.Limit, Clients: []gate.Victim{}, Coverage: result.Coverage}
	for i := range result.Replies {
		member, reply := result.Replies[i].Member, &result.Replies[i].Value
		all.Seconds = max(all.Seconds, reply.Seconds)
		all.Dropped += reply.Dropped
		all.Omitted += reply.Omitted
		for _, v := range reply.Clients {
			v.Member = member
			all.Clients = append(all.Clients, v)
		}
		if reply.ListenersOnly {
			all.Notes = append(all.Notes, listenersOnlyNote(member))
		}
	}
	slices.SortStableFunc(all.Clients, func(a, b gate.Victim) int {
		return cmp.Or(cmp.Compare(b.Held, a.Held), cmp.Compare(b.Requests, a.Requests))
	})
	if extra := len(all.Clients) - maxTrialClients; extra > 0 {
		all.Clients, all.Omitted = all.Clients[:maxTrialClients], all.Omitted+extra
	}
	return all, nil
}
