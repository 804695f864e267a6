package discoveryhttp_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/tiers"
)

const version2 = api + "?meta=version=2"

// putVersion registers or updates an instance.
func (f *frontend) putVersion(id, version string) {
	f.t.Helper()
	code, text := f.request("PUT", api+"/"+id, fmt.Sprintf(`{"ttl": "1h", "version": %q}`, version))
	if code/100 != 2 {
		f.t.Errorf("PUT %s = %d %s, want success", id, code, text)
	}
}

func TestLookupSelectsByMetadata(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.putVersion("a:1", "1")
		f.putVersion("b:1", "2")
		f.wantResponse(201, "", "PUT", api+"/c:1",
			`{"version": "2", "zone": "b", "metadata": {"tag": "x&zone=b"}}`)
		for _, step := range []struct {
			query, want string
			meta        map[string]string
		}{
			{"", "a:1 b:1 c:1", nil},
			{"meta=version=2", "b:1 c:1", map[string]string{"version": "2"}},
			{"meta=version%3D1", "a:1", map[string]string{"version": "1"}},
			{"meta=version=2&meta=zone=b", "c:1", map[string]string{"version": "2", "zone": "b"}},
			{"meta=tag=x%26zone=b", "c:1", map[string]string{"tag": "x&zone=b"}},
			{"meta=tag=x&meta=zone=b", "", map[string]string{"tag": "x", "zone": "b"}},
		} {
			s := f.get(api + "?" + step.query)
			if got := formatService(&s); got != step.want || s.Instances == nil {
				t.Errorf("?%s lists %q (%v), want %q", step.query, got, s.Instances, step.want)
			}
			if !maps.Equal(s.Meta, step.meta) {
				t.Errorf("?%s repeats the selection %v, want %v", step.query, s.Meta, step.meta)
			}
		}
		if _, text := f.request("GET", api, ""); strings.Contains(text, `"meta"`) {
			t.Errorf("response without a selection = %s, want no field meta", text)
		}
	})
}

func TestInvalidSelectionIsRefused(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		var maxKeys string
		for n := range 16 {
			maxKeys += fmt.Sprintf("meta=k%d=v&", n)
		}
		maxBytes := "meta=a=b&meta=k=" + strings.Repeat("v", 1021)
		f.get(api + "?" + maxKeys)
		f.get(api + "?" + maxBytes)
		for query, want := range map[string]string{
			"meta":               "empty",
			"meta=version":       "empty",
			"meta=version=":      "empty",
			"meta==2":            "empty",
			"meta=a=1&meta=a=1":  "repeats",
			"meta=a=1&meta=a=2":  "repeats",
			"meta=a=100%":        "percent-encode",
			"meta=a=1;b=2":       "percent-encode",
			maxKeys + "meta=a=b": "too large",
			maxBytes + "v":       "too large",
		} {
			f.wantResponse(400, want, "GET", api+"?"+query, "")
			f.wantResponse(400, want, "GET", "/v1/http_sd?"+query, "")
		}
	})
}

func TestLongPollWaitsForChangeOfSelection(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		other, stopOther := c.frontend(t, discoveryhttp.Config{})
		defer stopOther()
		f.putVersion("a:1", "2")
		responses := make(chan servicejson.Service, 2)
		for _, path := range []string{version2, api + "?meta=version=3"} {
			index := other.get(path).Index
			go func() { responses <- f.get(fmt.Sprintf("%s&wait=1m&index=%d", path, index)) }()
		}
		advance(time.Second)
		f.putVersion("b:1", "1")
		advance(time.Second)
		if len(responses) > 0 {
			t.Error("a poll returned after a change outside its selection")
		}
		began := time.Now()
		f.putVersion("a:1", "3")
		for range 2 {
			s := <-responses
			want := map[string]string{"2": "", "3": "a:1"}[s.Meta["version"]]
			if formatService(&s) != want || time.Since(began) > 0 {
				t.Errorf("poll returned %+v after %v, want %q immediately", s, time.Since(began), want)
			}
		}
	})
}

func TestStreamSendsOnlyChangesOfSelection(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.putVersion("a:1", "1")
		f.putVersion("b:1", "2")
		r, w := io.Pipe()
		defer r.Close()
		go func() {
			request := httptest.NewRequestWithContext(t.Context(), "GET", version2, nil)
			request.Header.Set("Accept", "text/event-stream")
			f.ServeHTTP(&pipe{httptest.NewRecorder(), w}, request)
		}()
		events := bufio.NewReader(r)
		next := func(want string) {
			t.Helper()
			var index uint64
			_, err := fmt.Fscanf(events, "id: %d\ndata: ", &index)
			if err != nil {
				t.Fatalf("read the event %q: %v", want, err)
			}
			data, _ := events.ReadBytes('\n')
			_, _ = events.ReadByte() // the empty line
			var s servicejson.Service
			if err := json.Unmarshal(data, &s); err != nil || formatService(&s) != want {
				t.Errorf("event = %s, %v; want %s", data, err, want)
			}
			if s.Meta["version"] != "2" {
				t.Errorf("event = %s, want it to repeat the selection", data)
			}
			if polled := f.get(version2).Index; index != polled {
				t.Errorf("the event %q has index %d, a lookup %d", want, index, polled)
			}
		}
		next("b:1")
		f.putVersion("c:1", "1")
		f.wantResponse(204, "", "DELETE", api+"/a:1", "")
		advance(time.Second)
		f.putVersion("c:1", "2")
		next("c:1")
		f.wantResponse(200, "", "PUT", api+"/c:1", `{"version": "2", "state": "warning"}`)
		next("c:1=warning")
		f.putVersion("b:1", "3")
		next("-b:1")
		f.wantResponse(204, "", "DELETE", api+"/c:1", "")
		next("-c:1")
	})
}

func TestSelectionFiltersLastResortOfWholeService(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		f.putVersion("a:1", "1")
		empty := f.get(version2)
		do := func(session tiers.SessionID, op tiers.Op) {
			_, err := tiers.Do(t.Context(), c, tiers.Txn{Session: session, Ops: []tiers.Op{op}})
			if err != nil {
				t.Fatal(err)
			}
			advance(time.Second)
		}
		registerAndExpire := func(session tiers.SessionID, id, version string) {
			do(session, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Hour})
			do(session, tiers.Op{Kind: tiers.OpCreate, Path: "/services/api/" + id,
				Mode: tiers.Ephemeral, ACL: tiers.OpenACL,
				Data: fmt.Appendf(nil, `{"addr":%q,"meta":{"version":%q}}`, id, version)})
			do(session, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
		}
		wantUnchanged := func(when string) {
			if s := f.get(version2); s.Index != empty.Index || s.Rule != "live" || s.RuleWhy != "" {
				t.Errorf("version 2 %s = %+v, want %+v", when, s, empty)
			}
		}
		registerAndExpire(1<<40, "b:1", "2")
		wantUnchanged("while version 1 is ready")

		f.wantResponse(204, "", "DELETE", api+"/a:1", "")
		advance(time.Minute)
		registerAndExpire(1<<40+1, "c:1", "3")
		wantUnchanged("while version 3 is the last resort")
		s := f.get(api + "?meta=version=3")
		if formatService(&s) != "c:1=unreachable" || s.Rule != "kept-lost" || s.RuleWhy == "" {
			t.Errorf("version 3 = %+v, want c:1 as the last resort", s)
		}
	})
}

func TestSelectionReportsLastResortOfFailedChecks(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		failing := discovery.Confirm(discovery.Check{
			Every: time.Second, Ask: func(context.Context, string) error { return io.EOF },
		})
		f, stop := c.frontend(t, discoveryhttp.Config{Options: []discovery.Option{failing}})
		defer stop()
		f.putVersion("a:1", "1")
		advance(10 * time.Second)
		for query, want := range map[string]string{
			"": "kept-lost", "meta=version=1": "kept-lost", "meta=version=2": "live",
		} {
			if s := f.get(api + "?" + query); s.Rule != want {
				t.Errorf("?%s has the rule %s, want %s", query, s.Rule, want)
			}
		}
	})
}
