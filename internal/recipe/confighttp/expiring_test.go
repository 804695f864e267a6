package confighttp_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestExpiringValueLivesWhileRenewedAndWakesLongPoll(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 1, coordtest.Seed(1))
		agent := c.Agent(c.AddAgent())
		c.WaitReady()
		servers := []*fixture{
			{t: t, handler: confighttp.New(confighttp.Config{Node: c.Node(0)})},
			{t: t, handler: confighttp.New(confighttp.Config{Node: agent})},
		}
		get := func(query string) (v confighttp.Value) {
			t.Helper()
			w := servers[1].send(http.MethodGet, "value?"+query, "")
			if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil || w.Code != http.StatusOK {
				t.Fatalf("GET = %d %s, want 200", w.Code, w.Body)
			}
			return v
		}

		const renewals, retained = 120, 101
		for i := range renewals {
			w := servers[i%2].send(http.MethodPut, "value?ttl=3s", "")
			var written confighttp.Written
			if err := json.Unmarshal(w.Body.Bytes(), &written); err != nil || written.Version != int64(i) {
				t.Fatalf("PUT = %d %s, want version %d", w.Code, w.Body, i)
			}
			time.Sleep(time.Second)
		}

		start := time.Now()
		poll := fmt.Sprint("value?wait=1m&index=", get("").Index)
		if w := servers[1].send(http.MethodGet, poll, ""); w.Code != http.StatusNotFound {
			t.Errorf("long poll = %d %s, want 404", w.Code, w.Body)
		}
		if waited := time.Since(start); waited < 2*time.Second || waited > 5*time.Second {
			t.Errorf("the long poll waited %v, want the rest of the TTL", waited)
		}
		if _, _, err := data.Get(t.Context(), agent, valuePath); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Get after the expiry = %v, want ErrNoNode", err)
		}

		for range 3 {
			servers[0].send(http.MethodPut, "value?ttl=1s", "")
			time.Sleep(5 * time.Second)
		}
		if log, err := config.Log(t.Context(), agent, valuePath); len(log) != retained {
			t.Errorf("Log = %d versions, %v, want %d", len(log), err, retained)
		}
		if w := servers[1].send(http.MethodPut, "value?ttl=3s&path=/services/x", ""); w.Code != 409 {
			t.Errorf("PUT on an eventual route = %d %s, want 409", w.Code, w.Body)
		}

		w := httptest.NewRecorder()
		servers[1].handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPut,
			"/v1/config/value?ttl=3s&path=/config/large", strings.NewReader(strings.Repeat("x", 5<<20))))
		if w.Code != http.StatusRequestEntityTooLarge {
			t.Errorf("PUT of a large value = %d %s, want 413", w.Code, w.Body)
		}
	})
}

func TestWritesWithoutTTLRefuseExpiringValue(t *testing.T) {
	f := newFixture(t)
	f.send(http.MethodPut, "value?ttl=1h", "")
	f.send(http.MethodPut, "value?ttl=1h", "")
	for _, target := range []string{"value?", "value?seen=1", "rollback?version=0"} {
		w := f.send(http.MethodPut, target, "")
		if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "has a TTL") {
			t.Errorf("PUT %s = %d %s, want 409 because of the TTL", target, w.Code, w.Body)
		}
	}
}

func TestPutWithTTLRefusesValueWithChildren(t *testing.T) {
	f := newFixture(t)
	f.send(http.MethodPut, "value?ttl=1h", "")
	f.send(http.MethodPut, "value?path="+valuePath+"/child", "")
	w := f.send(http.MethodPut, "value?ttl=1h", "")
	if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "has children") {
		t.Errorf("PUT = %d %s, want 409 because of the child", w.Code, w.Body)
	}
}

func TestExpiringValueIsPrivateToCallerWithPassword(t *testing.T) {
	f := newFixture(t)
	f.handler = confighttp.New(confighttp.Config{
		Node: node{f.tree},
		Caller: func(*http.Request) []tiers.Identity {
			return []tiers.Identity{{Scheme: "digest", ID: "joe:hash"}}
		},
	})
	for range 2 {
		if w := f.send(http.MethodPut, "value?ttl=1h", ""); w.Code != http.StatusOK {
			t.Fatalf("PUT = %d %s, want 200", w.Code, w.Body)
		}
	}
	if _, _, err := data.Get(t.Context(), node{f.tree}, valuePath); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("anonymous Get = %v, want ErrNoAuth", err)
	}
}
