package coord

import (
	"context"

	"github.com/strata-coord/strata/coord/internal/fanout"
	"github.com/strata-coord/strata/internal/clusterquery"
)

// queryCluster lets the server of a member, or of an instance with Role Auto, query all members.
type queryCluster struct {
	*fanout.Responder
	node *Node
}

var _ clusterquery.Cluster = queryCluster{}

// Broadcast implements clusterquery.Cluster. Unlike other cluster operations, a query is not
// forwarded while the instance's own member lacks a quorum, because it needs none.
func (c queryCluster) Broadcast(
	ctx context.Context, q *clusterquery.Request,
) ([]clusterquery.Response, error) {
	if m := memberOf(c.node); m != nil {
		return m.broadcast(ctx, q)
	}
	ctx, cancel := context.WithTimeout(ctx, q.Timeout()+clusterquery.Timeout)
	defer cancel()
	r, err := c.node.forward(ctx, forwardRequest{Op: forwardQuery, Query: *q}, nil)
	return r.Responses, err
}

func (m *member) broadcast(
	ctx context.Context, q *clusterquery.Request,
) ([]clusterquery.Response, error) {
	s := fanout.Sender{
		Self: m.cfg.Name, Local: m.cfg.queries, Port: m.port, Members: m.roster.Listed,
		RoundTrips: m.strong.Status().RoundTrips,
	}
	return s.Broadcast(ctx, q)
}
