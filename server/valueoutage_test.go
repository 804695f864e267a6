package server

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// The values of a valueOutage.
const (
	recreatedValue = "/config/recreated" // has the number 2, and the ZooKeeper version 0
	deletedValue   = "/config/deleted"
	missingValue   = "/config/missing"
	protectedValue = "/config/protected"
	boundedValue   = "/bounded/value" // its route has a max-staleness
	plainValue     = "/plain/value"   // its readonly route keeps no history
	strongValue    = "/strong/value"
	eventualValue  = "/services/value"

	nestedStrongValue = "/mixed/strong/value" // /mixed is readonly
)

const (
	// promptRead bounds a request that must not wait for a quorum.
	promptRead = 300 * time.Millisecond
	// outageDetection bounds the time until every server has noticed an outage.
	outageDetection = 4500 * time.Millisecond
)

// valueOutage is a cluster of three members with values on each kind of route.
type valueOutage struct {
	*describedCluster
	reader int // the node that serves the requests
}

func newValueOutage(t *testing.T, role coord.Role) *valueOutage {
	const history = 10
	c := &valueOutage{describedCluster: &describedCluster{t: t}}
	c.Cluster = seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
		cfg.Role = cmp.Or(role, coord.Voter)
		cfg.Routes = []coord.Route{
			{Prefix: "/config", Tier: coord.TierReadonly, History: history},
			{Prefix: "/bounded", Tier: coord.TierReadonly, History: history, MaxStaleness: 5 * time.Second},
			{Prefix: "/plain", Tier: coord.TierReadonly},
			{Prefix: "/strong", Tier: coord.TierStrong, History: history},
			{Prefix: "/mixed", Tier: coord.TierReadonly},
			{Prefix: "/mixed/strong", Tier: coord.TierStrong},
			{Prefix: "/sparse", Tier: coord.TierReadonly},
			{Prefix: "/sparse/strong", Tier: coord.TierStrong}, // has no znode
			{Prefix: "/services", Tier: coord.TierEventual},
		}
	}))
	for i := range 3 {
		c.serve(i, func() Node { return c.Node(i) })
	}

	c.set(recreatedValue, "first")
	c.set(deletedValue, "first")
	for _, path := range []string{recreatedValue, deletedValue} {
		mustDo(t, "delete "+path, c.Node(0).Delete(t.Context(), path))
	}
	for _, path := range []string{
		recreatedValue, boundedValue, plainValue, strongValue, eventualValue, nestedStrongValue,
		"/mixed/readonly/value", "/sparse/value",
	} {
		c.set(path, "before")
	}
	owner := identity.Login("ann:password")
	_, err := tiers.Do(t.Context(), c.Node(0).Tier(), tiers.Txn{Ops: []tiers.Op{{
		Kind: tiers.OpCreate, Path: protectedValue, ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: owner}},
	}}})
	mustDo(t, "create "+protectedValue, err)
	<-time.After(2 * time.Second)
	return c
}

func (c *valueOutage) set(path, value string) {
	c.t.Helper()
	if _, err := c.Node(0).Put(c.t.Context(), path, []byte(value)); err != nil {
		c.t.Fatalf("set %s: %v", path, err)
	}
}

// addReader adds an agent that mirrors the values, and sends further requests to it.
func (c *valueOutage) addReader(configure func(*agent.Config)) {
	c.reader = c.addAgent(func(cfg *agent.Config) {
		cfg.Mirror = []string{"/config", "/bounded", "/plain", "/services"}
		configure(cfg)
	})
}

func (c *valueOutage) addAgentReader() { c.addReader(func(*agent.Config) {}) }

func (c *valueOutage) addReaderWithDir() {
	dir := c.t.TempDir()
	c.addReader(func(cfg *agent.Config) { cfg.Dir = dir })
	<-time.After(10 * time.Second) // until the agent has saved its cache
}

func (c *valueOutage) addReaderBehindRelay() {
	relay := c.Host(c.addAgent(func(cfg *agent.Config) {
		cfg.Listen = cfg.Network.(*clustertest.Machine).IP + simulatedPeerPort
	})) + simulatedPeerPort
	c.addReader(func(cfg *agent.Config) { cfg.Members = []string{relay} })
}

// kill stops members whose hosts then refuse connections.
func (c *valueOutage) kill(members ...int) {
	for _, i := range members {
		machine := c.Network(i).(*clustertest.Machine)
		c.Crash(i)
		machine.Net.Up(machine.IP)
	}
}

// valueResponse is the response to GET /v1/config/value.
type valueResponse struct {
	confighttp.Value
	status int
	etag   string
	body   string
	took   time.Duration
}

func (r valueResponse) String() string {
	return fmt.Sprintf("%d %s after %v", r.status, r.body, r.took)
}

func (r valueResponse) has(value string) bool {
	return r.Value.Value != nil && *r.Value.Value == value
}

// read requests a value. Further parameters can follow its path.
func (c *valueOutage) read(path string, parameters ...any) valueResponse {
	began := time.Now()
	w := c.request(c.reader, "GET", "/v1/config/value?path="+path+fmt.Sprint(parameters...), "")
	r := valueResponse{status: w.Code, body: fmt.Sprintf("%.300s", w.Body), took: time.Since(began)}
	r.etag = w.Header().Get("ETag")
	if w.Code == http.StatusOK {
		if err := json.Unmarshal(w.Body.Bytes(), &r.Value); err != nil {
			c.t.Errorf("GET %s = %v, want JSON", path, r)
		}
	}
	return r
}

func (c *valueOutage) expectStatus(want int, path string, parameters ...any) valueResponse {
	c.t.Helper()
	r := c.read(path, parameters...)
	if r.status != want {
		c.t.Errorf("GET %s%s = %v, want status %d", path, fmt.Sprint(parameters...), r, want)
	}
	return r
}

// expectETag checks the ETag of a raw value.
func (c *valueOutage) expectETag(path, want string) {
	c.t.Helper()
	began := time.Now()
	w := c.request(c.reader, "GET", "/v1/tree/value?path="+path, "")
	if got := w.Header().Get("ETag"); got != want || got == "" || time.Since(began) > promptRead {
		c.t.Errorf("ETag of %s = %s (status %d) after %v, want %s without a wait",
			path, got, w.Code, time.Since(began), want)
	}
}

// valueScenario describes where a client reads, and how the cluster fails and recovers.
type valueScenario struct {
	name       string
	quick      bool // runs at level 1
	role       coord.Role
	addReader  func(*valueOutage) // if nil, the client reads at member 0
	begin, end func(*valueOutage)
	hasHistory bool // a member that the reader reaches can still read its history
}

func valueScenarios() []valueScenario {
	restart := func(members ...int) func(*valueOutage) {
		return func(c *valueOutage) {
			for _, i := range members {
				c.Restart(i)
			}
		}
	}
	killAll := func(c *valueOutage) { c.kill(0, 1, 2) }
	killTwo := func(c *valueOutage) { c.kill(1, 2) }
	silence := func(c *valueOutage) { c.Partition([]int{0, 1, 2}) }
	heal := func(c *valueOutage) { c.Heal() }
	direct, relayed := (*valueOutage).addAgentReader, (*valueOutage).addReaderBehindRelay
	return []valueScenario{
		{name: "surviving member", quick: true, begin: killTwo, end: restart(1, 2), hasHistory: true},
		{name: "isolated member", begin: func(c *valueOutage) { c.Isolate(0) }, end: heal, hasHistory: true},
		{name: "surviving Auto instance", role: coord.Auto, begin: killTwo, end: restart(1, 2), hasHistory: true},
		{name: "agent of a surviving member", addReader: direct, begin: killTwo, end: restart(1, 2), hasHistory: true},
		{name: "agent of stopped members", addReader: direct, begin: killAll, end: restart(0, 1, 2)},
		{name: "agent of silent members", quick: true, addReader: direct, begin: silence, end: heal},
		{
			name: "agent of a restarted member", addReader: direct, end: restart(1, 2),
			begin: func(c *valueOutage) { killAll(c); c.Restart(0) },
		},
		{name: "relay of stopped members", addReader: relayed, begin: killAll, end: restart(0, 1, 2)},
		{name: "relay of silent members", addReader: relayed, begin: silence, end: heal},
		{name: "relay of a surviving member", addReader: relayed, begin: killTwo, end: restart(1, 2), hasHistory: true},
	}
}

// forEachValueOutage runs f before the outage of each scenario.
func forEachValueOutage(t *testing.T, f func(*testing.T, *valueOutage, valueScenario)) {
	for _, s := range valueScenarios() {
		t.Run(s.name, func(t *testing.T) {
			if !s.quick {
				longtest.Slow(t)
			}
			faketime.Test(t, func(t *testing.T) {
				c := newValueOutage(t, s.role)
				if s.addReader != nil {
					s.addReader(c)
				}
				f(t, c, s)
			})
		})
	}
}

func TestHTTPValuesOutliveQuorum(t *testing.T) {
	t.Parallel()
	forEachValueOutage(t, func(t *testing.T, c *valueOutage, s valueScenario) {
		before := c.read(recreatedValue)
		if before.Version.Version != 2 || before.StalenessMS != 0 {
			t.Fatalf("GET with a quorum = %v, want version 2 without staleness", before)
		}
		etags := make(map[string]string)
		for _, path := range []string{recreatedValue, plainValue, eventualValue} {
			etags[path] = c.read(path).etag
		}

		// The first requests are in flight when the reader notices the outage.
		s.begin(c)
		began := time.Now()
		for time.Since(began) < 15*time.Second {
			limit := max(0, outageDetection-time.Since(began)) + promptRead
			r := c.read(recreatedValue)
			if !r.has("before") || r.Index != before.Index || r.took > limit {
				t.Fatalf("GET %v into the outage = %v, want the value with index %d within %v",
					time.Since(began)-r.took, r, before.Index, limit)
			}
			<-time.After(200 * time.Millisecond)
		}

		version, plainVersion := confighttp.UnknownVersion, confighttp.UnknownVersion
		if s.hasHistory {
			version, plainVersion = 2, 0
		}
		r := c.read(recreatedValue)
		if r.Version.Version != version || !r.Time.Equal(before.Time) || r.Size != before.Size {
			t.Errorf("GET = %v, want version %d with the time and size of %v", r, version, before)
		}
		if age := time.Duration(r.StalenessMS) * time.Millisecond; age < 14*time.Second || age > 20*time.Second {
			t.Errorf("staleness = %v, want about the 15s of the outage", age)
		}
		for path, want := range etags {
			c.expectETag(path, want)
			if got := c.read(path).etag; got != want {
				t.Errorf("ETag of %s = %s, want %s as before the outage", path, got, want)
			}
		}

		c.expectStatus(http.StatusNotFound, missingValue)
		c.expectStatus(http.StatusNotFound, deletedValue)
		for path, version := range map[string]int64{plainValue: plainVersion, eventualValue: 0} {
			if r := c.read(path); !r.has("before") || r.Version.Version != version || r.took > 2*promptRead {
				t.Errorf("GET %s = %v, want version %d without a wait", path, r, version)
			}
		}
		c.expectStatus(http.StatusServiceUnavailable, boundedValue)
		c.expectStatus(http.StatusBadRequest, "relative")
		if r := c.read(protectedValue); r.status == http.StatusOK {
			t.Errorf("GET %s = %v, want a refusal", protectedValue, r)
		}
		if s.hasHistory {
			c.expectStatus(http.StatusOK, recreatedValue, "&version=0")
		} else {
			c.expectStatus(http.StatusServiceUnavailable, recreatedValue, "&version=2")
		}
	})
}

func TestHTTPValuePollsSpanOutage(t *testing.T) {
	t.Parallel()
	forEachValueOutage(t, func(t *testing.T, c *valueOutage, s valueScenario) {
		index, deletion := c.read(recreatedValue).Index, c.read(deletedValue, "&version=1").Index
		var polls sync.WaitGroup
		defer polls.Wait()
		awaitWrites := func(when string) {
			for path, index := range map[string]uint64{recreatedValue: index, deletedValue: deletion, missingValue: 0} {
				polls.Go(func() {
					if r := c.read(path, "&wait=5m&index=", index); !r.has("after") {
						t.Errorf("poll of %s from %s = %v, want the write after the outage", path, when, r)
					}
				})
			}
		}

		awaitWrites("before the outage")
		<-time.After(time.Second)
		s.begin(c)
		awaitWrites("the start of the outage")
		<-time.After(outageDetection)
		const wait = 2 * time.Second
		for range 4 { // before and after an agent's requests begin to fail immediately
			if r := c.read(recreatedValue, "&index=0"); !r.has("before") || r.took > 2*promptRead {
				t.Errorf("poll with index 0 = %v, want the value without a wait", r)
			}
			r := c.read(recreatedValue, "&wait=", wait, "&index=", index)
			if r.Index != index || r.took < wait || r.took > wait+promptRead {
				t.Errorf("poll = %v, want index %d after %v", r, index, wait)
			}
		}
		if r := c.expectStatus(http.StatusNotFound, missingValue, "&index=0&wait=", wait); r.took < wait {
			t.Errorf("poll of a missing value = %v, want a wait of %v", r, wait)
		}
		if r := c.read(deletedValue, "&index=", index); r.took > wait {
			t.Errorf("poll of a deleted value with a value's index = %v, want no wait", r)
		}
		awaitWrites("the middle of the outage")
		<-time.After(20 * time.Second) // the first polls recheck their values

		s.end(c)
		c.WaitReady()
		for _, path := range []string{recreatedValue, deletedValue, missingValue} {
			c.set(path, "after")
		}
		written := time.Now()
		polls.Wait()
		if took := time.Since(written); took > 3*time.Second {
			t.Errorf("the polls ended %v after the writes, want at most 3s", took)
		}
		<-time.After(3 * time.Second)
		if r := c.read(recreatedValue); r.Version.Version != 3 || r.StalenessMS != 0 {
			t.Errorf("GET after the outage = %v, want version 3 without staleness", r)
		}
	})
}

func TestHTTPValuesAreServedAfterOfflineStart(t *testing.T) {
	t.Parallel()
	for name, role := range map[string]coord.Role{"agent": coord.Voter, "Auto instance": coord.Auto} {
		t.Run(name, func(t *testing.T) {
			if role == coord.Auto {
				longtest.Slow(t)
			}
			faketime.Test(t, func(t *testing.T) {
				c := newValueOutage(t, role)
				if role != coord.Auto {
					c.addReaderWithDir()
				}
				const largePath = "/config/large"
				large := strings.Repeat("0123456789", 500_000)
				c.set(largePath, large)
				before, largeBefore := c.read(recreatedValue), c.read(largePath)
				<-time.After(10 * time.Second) // until the reader has saved its cache

				c.kill(0, 1, 2)
				if role != coord.Auto {
					c.Crash(c.reader)
				}
				c.Restart(c.reader)
				<-time.After(3 * time.Second)
				// A restarted instance has no history to offer, and each of a poll's reads waits
				// for it.
				r := c.read(recreatedValue, "&index=0")
				if !r.has("before") || r.Index != before.Index || r.StalenessMS < 3000 || r.took > time.Second {
					t.Errorf("GET = %v, want the stale value with index %d within 1s", r, before.Index)
				}
				c.expectETag(recreatedValue, before.etag)
				if r := c.read(largePath); !r.has(large) || r.Size != len(large) || r.Index != largeBefore.Index {
					t.Errorf("GET %s = %v, want the value with index %d", largePath, r, largeBefore.Index)
				}
			})
		})
	}
}

func TestHTTPValueIsFreshDuringFailover(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newValueOutage(t, coord.Voter)
		c.addAgentReader()
		for i := range 3 {
			if c.Node(i).Status().Member == c.Agent(c.reader).Member() {
				c.Isolate(i)
			}
		}
		for began := time.Now(); time.Since(began) < 6*time.Second; <-time.After(50 * time.Millisecond) {
			if r := c.read(recreatedValue); r.Version.Version != 2 || r.StalenessMS != 0 {
				t.Fatalf("GET = %v, want version 2 without staleness", r)
			}
		}
	})
}

func TestHTTPValueFallbackWorksWithoutAdminListener(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newValueOutage(t, coord.Voter)
		c.addAgentReader()
		handler := confighttp.New(confighttp.Config{Node: c.Agent(c.reader)})
		c.kill(0, 1, 2)
		w, began := httptest.NewRecorder(), time.Now()
		handler.ServeValue(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/config/value?path="+recreatedValue, nil))
		if took := time.Since(began); !strings.Contains(w.Body.String(), `"version":-2`) || took > time.Second {
			t.Errorf("GET = %d %s after %v, want version -2 within 1s", w.Code, w.Body, took)
		}
	})
}

func TestHTTPValueOnStrongRouteWaitsForShortPartition(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newValueOutage(t, coord.Voter)
		c.reader = 1
		if c.Leader() == c.reader {
			c.reader = 2
		}
		c.Isolate(c.reader)
		c.set(strongValue, "after")
		<-time.After(3 * time.Second)
		time.AfterFunc(time.Second, c.Heal)
		if r := c.read(strongValue); !r.has("after") {
			t.Errorf("GET %s = %v, want the value that was written during the partition", strongValue, r)
		}
	})
}

func TestMaxStalenessOfOneRouteDoesNotTakeAgentOffline(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newValueOutage(t, coord.Voter)
		c.addAgentReader()
		c.kill(1, 2)
		<-time.After(15 * time.Second)
		c.expectStatus(http.StatusServiceUnavailable, boundedValue)
		if agentconn.Of(c.Agent(c.reader)).Offline() {
			t.Error("the agent is offline, although its member serves the other readonly routes")
		}
	})
}

// The agent's member reports the quorum up to a second after it has returned.
func TestHTTPValueIsFreshOnceQuorumReturns(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newValueOutage(t, coord.Voter)
		c.addAgentReader()
		c.kill(1, 2)
		<-time.After(15 * time.Second)
		c.Restart(1)
		c.Restart(2)
		c.WaitReady()
		for i := range 10 {
			want := fmt.Sprint("after ", i)
			c.set(recreatedValue, want)
			if r := c.read(recreatedValue); !r.has(want) || r.StalenessMS != 0 {
				t.Fatalf("GET = %v, want %q without staleness", r, want)
			}
		}
	})
}
