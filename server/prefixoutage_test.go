package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/recipe/confighttp"
)

// readPrefix requests the values below a prefix. Further parameters can follow its path.
func (c *valueOutage) readPrefix(prefix string, parameters ...any) valueResponse {
	began := time.Now()
	w := c.request(c.reader, "GET", "/v1/config/values?path="+prefix+fmt.Sprint(parameters...), "")
	r := valueResponse{status: w.Code, body: w.Body.String(), took: time.Since(began)}
	if w.Code == http.StatusOK {
		var head confighttp.Value // has the fields index and staleness_ms
		if err := json.Unmarshal(w.Body.Bytes(), &head); err != nil {
			c.t.Errorf("GET %s = %v, want JSON", prefix, r)
		}
		r.Value = head
	}
	return r
}

func TestHTTPPrefixIsFollowedThroughOutage(t *testing.T) {
	t.Parallel()
	forEachValueOutage(t, func(t *testing.T, c *valueOutage, s valueScenario) {
		expectStatus := func(want int, prefixes ...string) {
			t.Helper()
			for _, prefix := range prefixes {
				if r := c.readPrefix(prefix); r.status != want {
					t.Errorf("GET %s = %v, want status %d", prefix, r, want)
				}
			}
		}
		before := c.readPrefix("/config")
		if strings.Count(before.body, `"value"`) != 1 || before.StalenessMS != 0 {
			t.Fatalf("GET with a quorum = %v, want only %s without staleness", before, recreatedValue)
		}
		expectStatus(http.StatusOK, "/plain", "/strong", "/bounded")
		expectStatus(http.StatusConflict, "/", "/services", eventualValue)
		expectStatus(http.StatusForbidden, protectedValue)

		var polls sync.WaitGroup
		defer polls.Wait()
		awaitWrite := func(when string) {
			polls.Go(func() {
				if r := c.readPrefix("/config", "&wait=5m&index=", before.Index); !strings.Contains(r.body, `"after"`) {
					t.Errorf("poll from %s = %v, want the write after the outage", when, r)
				}
			})
		}
		awaitWrite("before the outage")
		<-time.After(time.Second)
		s.begin(c)
		awaitWrite("the start of the outage")
		for began := time.Now(); time.Since(began) < 15*time.Second; <-time.After(500 * time.Millisecond) {
			limit := max(0, outageDetection-time.Since(began)) + promptRead
			if r := c.readPrefix("/config"); r.Index != before.Index || r.took > limit {
				t.Fatalf("GET %v into the outage = %v, want index %d within %v",
					time.Since(began)-r.took, r, before.Index, limit)
			}
		}
		if r := c.readPrefix("/config"); r.StalenessMS < 14_000 {
			t.Errorf("GET = %v, want the staleness of the outage", r)
		}
		expectStatus(http.StatusNotFound, missingValue)
		expectStatus(http.StatusForbidden, protectedValue)
		expectStatus(http.StatusConflict, "/services")
		expectStatus(http.StatusServiceUnavailable, "/bounded", "/strong")
		awaitWrite("the middle of the outage")
		<-time.After(20 * time.Second) // the first polls recheck their values

		s.end(c)
		c.WaitReady()
		c.set(missingValue, "after")
		written := time.Now()
		polls.Wait()
		if took := time.Since(written); took > 3*time.Second {
			t.Errorf("the polls ended %v after the write, want at most 3s", took)
		}
	})
}
