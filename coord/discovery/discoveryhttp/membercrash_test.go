//go:build integration || long

package discoveryhttp_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// httpClient sends requests directly to a discovery HTTP handler.
type httpClient struct {
	t *testing.T
	*discoveryhttp.Handler
}

func newHTTPClient(t *testing.T, node discoveryhttp.Node) httpClient {
	t.Helper()
	h, err := discoveryhttp.New(discoveryhttp.Config{Node: node})
	if err != nil {
		t.Fatal(err)
	}
	return httpClient{t, h}
}

func (h httpClient) request(method, path string) (int, string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(h.t.Context(), method, "/v1/services/api"+path,
		nil))
	return w.Code, w.Body.String()
}

// get returns the space-separated instance IDs and the service's index.
func (h httpClient) get(query string) (ids string, index uint64) {
	code, text := h.request("GET", query)
	var s servicejson.Service
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		h.t.Errorf("decode response %d %s: %v", code, text, err)
	}
	for _, i := range s.Instances {
		ids += " " + i.ID
	}
	return strings.TrimSpace(ids), s.Index
}

// Two HTTP clients keep their registrations when a member crashes. One renews and long-polls
// through an agent. The other uses the crashed member and switches to another.
func TestDiscoveryOverHTTPSurvivesMemberCrash(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Seed(3),
			coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Tick = time.Second }))
		a := c.Agent(c.AddAgent())
		host := newHTTPClient(t, a)
		defer host.Close()
		var members []httpClient
		var first int // the member that serves the agent
		for i := range 3 {
			members = append(members, newHTTPClient(t, c.Node(i)))
			defer members[i].Close()
			if c.Node(i).Name() == a.Member() {
				first = i
			}
		}
		put := func(at httpClient, id string, want int) {
			t.Helper()
			if code, text := at.request("PUT", "/"+id); code != want {
				t.Errorf("PUT %s: %d %s, want %d", id, code, text, want)
			}
		}
		put(host, "app:1", 201)
		put(members[first], "direct:1", 201)
		polltest.Until(t, "the agent sees both", 5*time.Millisecond, 30*time.Second, func() bool {
			ids, _ := host.get("")
			return ids == "app:1 direct:1"
		})
		_, index := host.get("")
		response := make(chan string)
		go func() {
			ids, _ := host.get(fmt.Sprintf("?index=%d&wait=1m", index))
			response <- ids
		}()
		<-time.After(time.Second)
		c.Crash(first)
		second := (first + 1) % 3
		<-time.After(5 * time.Second)
		put(members[second], "new:1", 201)
		if ids := <-response; ids != "app:1 direct:1 new:1" {
			t.Errorf("long poll returned %q, want app:1 direct:1 new:1", ids)
		}
		<-time.After(5 * time.Second)
		put(members[second], "direct:1", 201) // the client fails over and registers again
		for n := range 12 {
			<-time.After(5 * time.Second)
			put(host, "app:1", 204)
			put(members[second], "direct:1", 204)
			if ids, _ := host.get(""); !strings.HasPrefix(ids, "app:1 direct:1") {
				t.Errorf("instances after %d s = %q, want app:1 and direct:1", 5*n, ids)
			}
		}
		if ids, _ := members[second].get(""); ids != "app:1 direct:1" {
			t.Errorf("final instances = %q, want app:1 direct:1", ids)
		}
	})
}
