package discoveryhttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/tiers"
)

// An update that has timed out is still written once the cluster responds.
func TestPutOverridesUpdateThatTimedOut(t *testing.T) {
	const instance, critical = "/v1/services/api/a:1", `{"state": "critical"}`
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(http.StatusCreated, "", http.MethodPut, instance, "")

		release := c.Hold()
		for range 2 { // the retry must not pass for a renewal
			f.wantResponse(http.StatusServiceUnavailable, "", http.MethodPut, instance, critical)
		}
		release()
		advance(time.Second)

		f.wantResponse(http.StatusOK, "", http.MethodPut, instance, "")
		f.wantResponse(http.StatusOK, `"state":"passing"`, http.MethodGet, instance, "")
		f.wantResponse(http.StatusNoContent, "", http.MethodPut, instance, "")
	})
}

// stallingNode does not respond to the reads that begin while stalled is set.
type stallingNode struct {
	discoveryhttp.Node
	stalled atomic.Bool
}

func (n *stallingNode) Tier() tiers.Tier { return stallingTier{n.Node.Tier(), &n.stalled} }

type stallingTier struct {
	tiers.Tier
	stalled *atomic.Bool
}

func (s stallingTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if s.stalled.Load() {
		<-ctx.Done()
		return tiers.View{}, ctx.Err()
	}
	return s.Tier.Read(ctx, q)
}

func TestExpiredInstanceIsRemovedAfterReadTimeout(t *testing.T) {
	const instance = "/v1/services/api/a:1"
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.Close()
		node := &stallingNode{Node: f}
		var err error
		if f.Handler, err = discoveryhttp.New(discoveryhttp.Config{Node: node}); err != nil {
			t.Fatal(err)
		}
		f.wantResponse(http.StatusCreated, "", http.MethodPut, instance, `{"ttl": "2s"}`)

		advance(time.Second)
		node.stalled.Store(true)
		advance(7 * time.Second)
		node.stalled.Store(false)
		advance(time.Minute)
		f.wantResponse(http.StatusNotFound, "", http.MethodGet, instance, "")
	})
}

func TestPutAppliesStateOfCanceledRequestOnRetry(t *testing.T) {
	const instance, critical = "/v1/services/api/a:1", `{"state": "critical"}`
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(http.StatusCreated, "", http.MethodPut, instance, "")

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20 { // half of the canceled requests fail before they reach the registration
			r := httptest.NewRequestWithContext(ctx, http.MethodPut, instance, strings.NewReader(critical))
			r.Header.Set("Content-Type", "application/json")
			f.ServeHTTP(httptest.NewRecorder(), r)
		}

		f.wantResponse(http.StatusOK, "", http.MethodPut, instance, critical)
		f.wantResponse(http.StatusOK, `"state":"critical"`, http.MethodGet, instance, "")
	})
}
