package discoveryhttp_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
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
