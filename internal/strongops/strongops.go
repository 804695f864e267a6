// Package strongops records which clients send requests that need the strong tier, so that the
// preview of a route change can list them.
package strongops

import (
	"maps"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

const (
	// Window is how long a client's statistics are kept after its last matching request.
	Window = time.Hour
	// maxUses limits the number of Use entries. Once half of them are taken, new paths are grouped
	// by their first component instead of their first two.
	maxUses = 4096
	// maxText limits the length of a recorded path, identity or tag, in bytes.
	maxText = 256
	// SequentialCreate is the Use.Operation for creating a sequential znode. The eventual tier
	// accepts it with weaker guarantees, and rejects all other recorded operations.
	SequentialCreate = "sequential create"
)

// Use counts one client's requests of one kind that need the strong tier, in one part of the tree.
type Use struct {
	Client    string    `json:"client,omitempty"` // IP address
	Identity  string    `json:"identity,omitempty"`
	Tag       string    `json:"tag,omitempty"`
	Operation string    `json:"operation"`
	Path      string    `json:"path"` // the closest common ancestor of the requests' paths
	Requests  int64     `json:"requests"`
	Last      time.Time `json:"last"`
}

type entry struct {
	Use
	request uint64 // the last request that was counted, so that a multi counts once
}

type key struct {
	client                         netip.Addr
	identity, tag, operation, area string
}

// Recorder is a traffic.Sink that counts the requests that need the strong tier, and passes every
// request on to another sink. It is safe for concurrent use.
type Recorder struct {
	traffic.Sink
	started time.Time

	mu       sync.Mutex // guards the fields below
	uses     map[key]*entry
	requests uint64    // numbers the recorded requests
	pruned   time.Time // when old uses were last removed
	dropped  time.Time // when a use was last omitted because of maxUses
}

// Beside returns a Recorder that passes every request on to the given sink. That sink also decides
// which requests are sampled.
func Beside(next traffic.Sink) *Recorder {
	return &Recorder{Sink: next, started: time.Now(), uses: make(map[key]*entry)}
}

// operationOf names the feature of the strong tier that x needs, or returns "".
func operationOf(x *traffic.Request) string {
	switch {
	case x.Op == "multi", x.Op == "check", x.Op == "getHistory", x.Op == "getVersion":
		return x.Op
	case x.Conditional:
		return "conditional " + x.Op
	case x.Sequential:
		return SequentialCreate
	}
	return ""
}

// Record implements traffic.Sink.
func (r *Recorder) Record(x *traffic.Request) {
	r.Sink.Record(x)
	operation := operationOf(x)
	if operation == "" {
		return
	}
	paths := []string{x.Path}
	if x.Multi != nil {
		paths = x.Multi.Paths
	}
	k := key{client: x.Client.Addr(), identity: clip(x.Identity), tag: clip(x.Tag), operation: operation}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.pruned) > time.Minute {
		r.prune(now)
	}
	r.requests++
	for _, path := range paths {
		if strings.HasPrefix(path, "/") {
			r.add(k, path, int64(x.For), now)
		}
	}
}

// add records one path of the current request, which stands for weight requests. The caller holds
// mu.
func (r *Recorder) add(k key, path string, weight int64, now time.Time) {
	if len(path) > maxText {
		path = tiers.ParentPath(path[:maxText])
	}
	k.area = ancestor(path, 2)
	if r.uses[k] == nil && len(r.uses) >= maxUses/2 {
		k.area = ancestor(path, 1)
	}
	u := r.uses[k]
	if u == nil {
		if len(r.uses) >= maxUses {
			r.dropped = now
			return
		}
		// Clone the strings, which may point into a larger request.
		u = &entry{Identity: strings.Clone(k.identity), Tag: strings.Clone(k.tag),
			Operation: k.operation, Path: strings.Clone(path)}
		if k.client.IsValid() {
			u.Client = k.client.String()
		}
		r.uses[key{k.client, u.Identity, u.Tag, k.operation, strings.Clone(k.area)}] = u
	}
	for u.Path != "/" && !tiers.AtOrBelow(path, u.Path) {
		u.Path = tiers.ParentPath(u.Path)
	}
	if u.request != r.requests {
		u.Requests, u.Last, u.request = u.Requests+weight, now, r.requests
	}
}

func clip(text string) string { return text[:min(len(text), maxText)] }

// ancestor returns the first depth components of path.
func ancestor(path string, depth int) string {
	for i := 1; i < len(path); i++ {
		if path[i] == '/' {
			depth--
			if depth == 0 {
				return path[:i]
			}
		}
	}
	return path
}

// prune removes the entries that have had no request for longer than Window. The caller holds mu.
func (r *Recorder) prune(now time.Time) {
	r.pruned = now
	maps.DeleteFunc(r.uses, func(_ key, u *entry) bool { return now.Sub(u.Last) > Window })
}

// Report lists the clients that have recently sent requests that need the strong tier.
type Report struct {
	Uses []Use `json:"uses,omitempty"` // in no particular order
	// Covers is the length of the recorded period: Window, or less if the process started more
	// recently.
	Covers time.Duration `json:"covers"`
	// Truncated is set if some clients or paths are missing because the Recorder was full.
	Truncated bool `json:"truncated,omitempty"`
}

// Report returns the recorded statistics for the paths that the given filter accepts.
func (r *Recorder) Report(wanted func(path string) bool) *Report {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.prune(now)
	report := &Report{
		Covers: min(now.Sub(r.started), Window), Truncated: now.Sub(r.dropped) < Window,
	}
	for _, u := range r.uses {
		if wanted(u.Path) {
			x := u.Use
			x.Requests = max(x.Requests, 1) // a request outside the sample has no weight
			report.Uses = append(report.Uses, x)
		}
	}
	return report
}
