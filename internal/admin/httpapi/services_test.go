package httpapi

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// startingNode is a member that has no contact with its cluster until synced is set.
type startingNode struct {
	*coord.Node
	synced *atomic.Bool
}

func (n startingNode) DiscoveryErr() error {
	if !n.synced.Load() {
		return tiers.ErrUnavailable
	}
	return nil
}

// Until then, the member cannot know whether another process has taken the instance over.
func TestStoredRegistrationsWaitForContactWithCluster(t *testing.T) {
	for name, ids := range map[string][]tiers.Identity{
		"anonymous": nil, "admin user": {{Scheme: "x509", ID: "CN=web"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir() + "/registrations"
			faketime.Test(t, func(t *testing.T) {
				c := seeded.NewCluster(t, 1)
				c.WaitReady()
				node := startingNode{c.Node(0), new(atomic.Bool)}
				start := func() *Services {
					s := new(Services)
					cfg := discoveryhttp.Config{Node: node, Storage: discoveryhttp.Storage{Dir: dir}}
					if err := s.Start(cfg, [][]tiers.Identity{ids}); err != nil {
						t.Fatal(err)
					}
					return s
				}
				lookUp := func() error {
					_, err := discovery.Get(t.Context(), node, "/services/api", "a")
					return err
				}

				s, w := start(), httptest.NewRecorder()
				h, err := s.handlerFor(ids)
				if err != nil {
					t.Fatal(err)
				}
				h.ServeHTTP(w, httptest.NewRequest(http.MethodPut, "/v1/services/api/a",
					strings.NewReader(`{"address": "10.0.0.5:80", "ttl": "1h"}`)))
				s.Stop()
				if w.Code != http.StatusCreated {
					t.Fatalf("PUT = %d %s, want 201", w.Code, w.Body)
				}
				time.Sleep(time.Minute) // the session expires

				defer start().Stop()
				time.Sleep(time.Minute)
				if err := lookUp(); !errors.Is(err, tiers.ErrNoNode) {
					t.Fatalf("Get before the member is in contact = %v, want ErrNoNode", err)
				}
				node.synced.Store(true)
				polltest.UntilNoError(t, "the instance is restored", time.Second, time.Minute, lookUp)
			})
		})
	}
}
