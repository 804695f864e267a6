package discoveryhttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/tiers"
)

// wantUnavailable checks that a request gets status 503, and whether that has Retry-After.
func (f *frontend) wantUnavailable(retryAfter bool, method, path, body string) {
	f.t.Helper()
	w := httptest.NewRecorder()
	f.ServeHTTP(w, httptest.NewRequestWithContext(f.t.Context(), method, path, strings.NewReader(body)))
	if has := w.Header().Get("Retry-After") != ""; w.Code != http.StatusServiceUnavailable || has != retryAfter {
		f.t.Errorf("%s %s = %d %v %s, want 503 with Retry-After: %t", method, path, w.Code, w.Header(), w.Body, retryAfter)
	}
}

func TestWriteWithoutResponseHasNoRetryAfter(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(http.StatusCreated, "", "PUT", api+"/a:1", "")
		f.wantResponse(http.StatusCreated, "", "PUT", api+"/b:1", "")
		defer c.Hold()()
		f.wantUnavailable(false, "PUT", api+"/a:1", `{"state": "warning"}`)
		f.wantUnavailable(false, "DELETE", api+"/b:1", "")
	})
}

// A client repeats a request that has Retry-After, and would get 404 for its own deletion.
func TestPostponedDeletionHasNoRetryAfter(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		dir := t.TempDir()
		f, stop := c.frontend(t, storedIn(dir))
		f.wantResponse(http.StatusCreated, "", "PUT", api+"/a:1", tenMinutes)
		stop()
		c.SetUnavailable(tiers.ErrUnavailable)
		defer c.SetUnavailable(nil)
		f, stop = c.frontend(t, storedIn(dir))
		defer stop()
		f.wantUnavailable(false, "DELETE", api+"/a:1", "")
		f.wantUnavailable(true, "PUT", api+"/refused:1", "")
	})
}

// closingNode closes while each of its writes is in flight.
type closingNode struct{ discoveryhttp.Node }

func (n closingNode) Tier() tiers.Tier { return closingTier{n.Node.Tier()} }

type closingTier struct{ tiers.Tier }

func (closingTier) Submit(context.Context, tiers.Txn) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: tiers.ErrClosed})
}

func TestWriteAtClosingNodeHasNoRetryAfter(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.wantResponse(http.StatusCreated, "", "PUT", api+"/a:1", "")
		f.Close()
		var err error
		if f.Handler, err = discoveryhttp.New(discoveryhttp.Config{Node: closingNode{f}}); err != nil {
			t.Fatal(err)
		}
		f.wantUnavailable(false, "PUT", api+"/a:1/drain", "")
	})
}
