package cluster

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
)

var agentsMetric = regexp.MustCompile(`(?m)^strata_agents(?:\{.*\})? (\d+)$`)

// WithMaxAgents returns a Kind whose Strata members accept n agents each. If n is 0, the default
// applies.
func (k Kind) WithMaxAgents(n int) Kind {
	k.maxAgents = n
	return k
}

// Agents returns the number of agents that are connected to Strata member i. It requires
// [Kind.WithAdmin].
func (c *Cluster) Agents(ctx context.Context, i int) (int, error) {
	metrics, err := c.query(ctx, i, http.MethodGet, "http://"+c.addr(i, portAdmin)+"/metrics", "")
	if err != nil {
		return 0, fmt.Errorf("count the agents of member %d: %w", i+1, err)
	}
	n, err := findSize(agentsMetric, metrics)
	return int(n), err
}

// MemberName returns the name of Strata member i.
func MemberName(i int) string { return memberName(i) }
