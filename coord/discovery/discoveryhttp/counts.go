package discoveryhttp

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// maxCounts limits the services whose health one listing summarizes, because each summary starts a
// watcher.
const maxCounts = 500

// serviceCount summarizes the health of a service.
type serviceCount struct {
	Service   string `json:"service"`
	Instances int    `json:"instances"`
	Ready     int    `json:"ready"` // healthy instances; excludes those of last resort
	Rule      string `json:"rule"`  // see servicejson.Service.Rule
	Index     uint64 `json:"index"` // see servicejson.Service.Index
	Error     string `json:"error,omitempty"`
	Withheld  bool   `json:"withheld,omitempty"` // see servicejson.Withheld
}

// listServices serves GET /v1/services. below=PATH selects a subtree, like=TEXT filters the names by
// a substring, and counts=true adds a health summary of each service.
func (h *Handler) listServices(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	names, err := h.names(ctx, r.URL.Query().Get("below"))
	if err != nil {
		return err
	}
	answer := struct {
		Services []string       `json:"services"`
		Counts   []serviceCount `json:"counts,omitempty"`
		Hidden   int            `json:"hidden,omitempty"` // unreadable services
	}{Services: []string{}}
	like := strings.ToLower(r.URL.Query().Get("like"))
	for _, name := range names {
		if strings.Contains(strings.ToLower(name), like) {
			answer.Services = append(answer.Services, name)
		}
	}
	answer.Hidden = h.countUnreadable(ctx, answer.Services)
	if httpinput.Bool(r, "counts") {
		answer.Counts = h.count(ctx, answer.Services[:min(len(answer.Services), maxCounts)])
	}
	sendJSON(w, answer)
	return nil
}

// countUnreadable counts the services whose ACLs hide their instances. Their names are still
// listed, because the parent znode's ACL governs access to the names.
func (h *Handler) countUnreadable(ctx context.Context, names []string) int {
	var denied atomic.Int64
	_ = steps.Each(len(names), func(i int) error {
		_, err := h.node.Tier().Read(ctx,
			tiers.Query{Path: h.dir + "/" + names[i], Want: tiers.WantStat, Prefix: true})
		if errors.Is(err, tiers.ErrNoAuth) {
			denied.Add(1)
		}
		return nil // no single service fails the listing
	})
	return int(denied.Load())
}

func (h *Handler) count(ctx context.Context, names []string) []serviceCount {
	all := make([]serviceCount, len(names))
	var work sync.WaitGroup
	defer work.Wait()
	for i, name := range names {
		all[i].Service = name
		work.Go(func() { // in parallel, because the first use of a service waits for the cluster
			watcher, release, err := h.directory.Use(ctx, name)
			if err != nil {
				all[i].Error = err.Error()
				return
			}
			defer release()
			all[i].read(watcher.Set())
		})
	}
	return all
}

func (c *serviceCount) read(s *discovery.Set) {
	c.Instances, c.Rule = s.Len(), servicejson.RuleNames[s.Rule()]
	c.Index = servicejson.View{}.Index(s)
	c.Withheld = servicejson.Withheld(s)
	for i := range s.Ready() {
		if i.State.TakesCalls() && servicejson.Callable(i) {
			c.Ready++
		}
	}
}
