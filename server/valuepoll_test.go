package server

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

const (
	polledPath = "/config/app"
	polledURL  = "/v1/config/value?path=" + polledPath
)

// expectPolls starts a long poll at each node with the index from member 0, and then calls change.
// Each response must contain want, and arrive within the limit.
func (c *describedCluster) expectPolls(nodes []int, change func(), want string, limit time.Duration) {
	c.t.Helper()
	var current confighttp.Value
	if w := c.request(0, "GET", polledURL, ""); w.Code != http.StatusNotFound {
		c.get(0, polledURL, &current)
	}
	var polls sync.WaitGroup
	for _, node := range nodes {
		polls.Go(func() {
			w := c.request(node, "GET", fmt.Sprint(polledURL, "&wait=10m&index=", current.Index), "")
			if !strings.Contains(w.Body.String(), want) {
				c.t.Errorf("poll at node %d = %d %s, want %s", node, w.Code, w.Body, want)
			}
		})
	}
	<-time.After(time.Second)

	change()
	changed := time.Now()
	polls.Wait()
	if took := time.Since(changed); took > limit {
		c.t.Errorf("the polls for %s ended %v after the change, want at most %v", want, took, limit)
	}
}

func TestValuePollFollowsChangesAtMembersAndAgents(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		nodes := []int{1, c.addAgent(func(*agent.Config) {})}
		owner := identity.Login("ann:password")
		put := func() { c.request(0, "PUT", polledURL, "public") }
		do := func(op tiers.Op) {
			op.Path, op.Version = polledPath, tiers.AnyVersion
			_, err := tiers.Do(t.Context(), tiers.As(c.Node(0).Tier(), owner), tiers.Txn{Ops: []tiers.Op{op}})
			mustDo(t, "change the value", err)
		}

		put()
		c.expectPolls(nodes, put, `"version":1`, time.Second)
		c.expectPolls(nodes, func() { do(tiers.Op{Kind: tiers.OpDelete}) }, "does not exist", time.Second)
		c.expectPolls(nodes, put, `"version":3`, time.Second)
		for _, node := range nodes {
			began := time.Now()
			c.request(node, "GET", polledURL+"&index=1", "")
			if took := time.Since(began); took >= longpoll.CatchUpTime {
				t.Errorf("poll at node %d with an old index took %v, want no wait", node, took)
			}
		}
		c.expectPolls(nodes[1:], func() {
			c.Isolate(nodes[1])
			put()
			<-time.After(10 * time.Second)
			c.Heal()
		}, `"version":4`, 15*time.Second)
		c.expectPolls(nodes, func() {
			do(tiers.Op{Kind: tiers.OpSetACL, ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}})
			do(tiers.Op{Kind: tiers.OpSetData, Data: []byte("secret")})
		}, "permission denied", time.Minute)
	})
}

func TestValuePollsShareLimitWithServicesAndEndAtShutdown(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		c.request(0, "PUT", polledURL, "1")
		c.request(0, "GET", polledURL+"&index=0", "") // must release its place
		const places = 600
		s, _ := c.servers.Load(0)
		s.(*Server).admin.waiting.fitMemory(places * waiterBytes * waiterMemoryShare)
		c.expectPolls(make([]int, places), func() {
			for target, want := range map[string]int{
				polledURL:                  http.StatusOK,
				polledURL + "&index=0":     http.StatusServiceUnavailable,
				"/v1/services/api?index=0": http.StatusServiceUnavailable,
			} {
				if w := c.request(0, "GET", target, ""); w.Code != want {
					t.Errorf("GET %s at the limit = %d %s, want %d", target, w.Code, w.Body, want)
				}
			}
			s.(*Server).Close()
		}, "this server is stopping", 0)
	})
}
