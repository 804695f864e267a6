package server

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// forEachValueServer runs f against a healthy cluster, with each kind of server as its reader.
func forEachValueServer(t *testing.T, f func(*testing.T, *valueOutage)) {
	for name, addReader := range map[string]func(*valueOutage){
		"member":               func(c *valueOutage) { c.reader = 1 },
		"agent":                (*valueOutage).addAgentReader,
		"agent behind a relay": (*valueOutage).addReaderBehindRelay,
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newValueOutage(t, coord.Voter)
				addReader(c)
				f(t, c)
			})
		})
	}
}

// valueOnEachRoute has an unused path on each kind of route.
var valueOnEachRoute = []string{"/config/x", "/plain/x", "/strong/x", "/x", "/services/x"}

// apply applies a transaction at member 0.
func (c *valueOutage) apply(txn tiers.Txn) {
	c.t.Helper()
	_, err := tiers.Do(c.t.Context(), c.Node(0).Tier(), txn)
	if err != nil {
		c.t.Fatalf("change %s: %v", txn.Ops[0].Path, err)
	}
}

func (c *valueOutage) remove(path string) {
	c.t.Helper()
	c.apply(tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}}})
}

// pollDuring polls a value, calls change a second later, and returns the response.
func (c *valueOutage) pollDuring(path string, index uint64, change func()) valueResponse {
	c.t.Helper()
	response := make(chan valueResponse)
	go func() { response <- c.read(path, "&wait=20s&index=", index) }()
	<-time.After(time.Second)
	change()
	r := <-response
	if r.took < time.Second || r.took > 2*time.Second {
		c.t.Errorf("poll of %s with index %d = %v, want a response at the change", path, index, r)
	}
	return r
}

func TestHTTPValueFollowsZnodeOnEveryRoute(t *testing.T) {
	t.Parallel()
	forEachValueServer(t, func(t *testing.T, c *valueOutage) {
		for _, path := range valueOnEachRoute {
			c.expectStatus(http.StatusNotFound, path)
			created := c.pollDuring(path, 0, func() { c.set(path, "created") })
			changed := c.pollDuring(path, created.Index, func() { c.set(path, "changed") })
			if !created.has("created") || !changed.has("changed") || changed.Version.Version != 1 {
				t.Errorf("polls of %s = %v and %v, want both values, and version 1", path, created, changed)
			}
			if r := c.pollDuring(path, changed.Index, func() { c.remove(path) }); r.status != http.StatusNotFound {
				t.Errorf("poll of %s at its deletion = %v, want 404", path, r)
			}
			c.expectStatus(http.StatusNotFound, path)

			const deletionIndex = 12345 // 0.12.0 gives deletions odd indexes
			if r := c.pollDuring(path, deletionIndex, func() { c.set(path, "again") }); !r.has("again") {
				t.Errorf("poll of %s at its recreation = %v, want the value", path, r)
			}
		}
		if r := c.read("/config/x", "&version=2"); !r.Deleted {
			t.Errorf("GET of the deletion's version = %v, want the deletion", r)
		}
	})
}

func TestHTTPValueWithoutHistoryIsConfirmed(t *testing.T) {
	t.Parallel()
	forEachValueServer(t, func(t *testing.T, c *valueOutage) {
		large := strings.Repeat("0123456789", 500_000)
		for _, path := range []string{"/plain/x", "/x"} {
			for _, value := range []string{"1", "2", "3", large, "4"} {
				c.set(path, value)
				if r := c.read(path); !r.has(value) || r.Size != len(value) || r.StalenessMS != 0 {
					t.Errorf("GET %s = %v, want %.10q without staleness", path, r, value)
				}
			}
			c.remove(path)
			c.expectStatus(http.StatusNotFound, path)
		}
	})
}

func TestHTTPValueReturnsEphemeralZnode(t *testing.T) {
	t.Parallel()
	forEachValueServer(t, func(t *testing.T, c *valueOutage) {
		deletion := c.read(deletedValue, "&version=1")
		s, err := c.Node(0).NewSession(t.Context(), 10*time.Second)
		mustDo(t, "open a session", err)
		defer s.Close(t.Context())
		for _, path := range append([]string{deletedValue}, valueOnEachRoute...) {
			c.apply(tiers.Txn{Session: s.ID(), Ops: []tiers.Op{{
				Kind: tiers.OpCreate, Path: path, Data: []byte("up"), Mode: tiers.Ephemeral, ACL: tiers.OpenACL,
			}}})
			<-time.After(time.Second) // for gossip
			if r := c.read(path); !r.has("up") || r.Version.Version != 0 || r.Deleted {
				t.Errorf("GET %s = %v, want the ephemeral znode at version 0", path, r)
			}
		}

		// A server of 0.12.0 keeps returning the deletion, so a client that uses both would spin.
		r := c.read(deletedValue, "&index=", deletion.Index)
		if !r.has("up") || r.took < longpoll.CatchUpTime || r.took > 2*longpoll.CatchUpTime {
			t.Errorf("poll with the deletion's index = %v, want the znode after %v", r, longpoll.CatchUpTime)
		}
		if r := c.pollDuring(deletedValue, r.Index, func() { s.Close(t.Context()) }); r.status != http.StatusNotFound {
			t.Errorf("poll at the end of the session = %v, want 404", r)
		}
	})
}

func TestHTTPValueIsProtectedUntilItsDeletion(t *testing.T) {
	t.Parallel()
	forEachValueServer(t, func(t *testing.T, c *valueOutage) {
		private := []tiers.ACL{{Perms: tiers.PermAll, Who: identity.Login("ann:password")}}
		for _, path := range valueOnEachRoute {
			c.apply(tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: path, ACL: private}}})
			<-time.After(time.Second) // for gossip
			c.expectStatus(http.StatusForbidden, path)
			c.expectStatus(http.StatusForbidden, path, "&index=0")
			c.remove(path)
			<-time.After(time.Second)
			c.expectStatus(http.StatusNotFound, path)
		}
	})
}

func TestOfflineAgentReportsOnlyCachedPathsAsMissing(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newValueOutage(t, coord.Voter)
		c.addReader(func(cfg *agent.Config) { cfg.Mirror = nil })
		for range 20 { // the agent caches what its clients read
			c.read(plainValue)
			<-time.After(100 * time.Millisecond)
		}
		c.kill(0, 1, 2)
		<-time.After(15 * time.Second)

		if r := c.read(plainValue); !r.has("before") {
			t.Errorf("GET %s = %v, want the cached value", plainValue, r)
		}
		for _, path := range []string{recreatedValue, deletedValue, missingValue, eventualValue, "/x"} {
			c.expectStatus(http.StatusServiceUnavailable, path)
			c.expectStatus(http.StatusServiceUnavailable, path, "&index=0&wait=1s")
		}
	})
}

func TestEveryReadHasETagOfLastWrite(t *testing.T) {
	t.Parallel()
	forEachValueServer(t, func(t *testing.T, c *valueOutage) {
		writes := map[string]string{"/hosts/h1&ttl=1h": "up", "/config/large": strings.Repeat("0123456789", 500_000)}
		for _, path := range valueOnEachRoute {
			writes[path] = "small"
		}
		for target, value := range writes {
			path, _, _ := strings.Cut(target, "&")
			earlier := map[string]bool{"": true}
			for _, step := range []string{"creation", "change", "recreation"} {
				if step == "recreation" {
					c.remove(path)
					<-time.After(time.Second) // for gossip
				}
				w := c.request(c.reader, "PUT", "/v1/config/value?path="+target, value)
				written := w.Header().Get("ETag")
				if earlier[written] {
					t.Errorf("PUT %s at its %s = %d with the ETag %q, want a new one", target, step, w.Code, written)
				}
				earlier[written] = true
				<-time.After(time.Second)
				for _, read := range []string{"tree?", "tree/value?", "config/value?", "config/value?index=0&"} {
					for _, node := range []int{0, c.reader} {
						if got := c.request(node, "GET", "/v1/"+read+"path="+path, "").Header().Get("ETag"); got != written {
							t.Errorf("ETag of %spath=%s at node %d = %s, want %s", read, path, node, got, written)
						}
					}
				}
			}
		}
	})
}

func TestSharedPollsHaveETag(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newValueOutage(t, coord.Voter)
		index, polls := c.read(plainValue).Index, make(chan valueResponse, 3)
		for range cap(polls) {
			go func() { polls <- c.read(plainValue, "&index=", index) }()
		}
		<-time.After(time.Second)
		c.set(plainValue, "after")
		for range cap(polls) {
			c.expectETag(plainValue, (<-polls).etag)
		}
	})
}
