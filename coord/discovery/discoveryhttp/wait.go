package discoveryhttp

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/confparse"
)

const (
	// defaultWait and maxWait are the default and maximum durations of a long poll.
	defaultWait = 30 * time.Second
	maxWait     = 10 * time.Minute
	// catchUpTime is how long a long poll waits for this process to catch up if the client presents
	// a content hash (index) that this process has not seen. It also limits the request rate of a
	// client that alternates between members with different views of the service, for example
	// during a partition.
	catchUpTime = 500 * time.Millisecond
	// keepAliveInterval is how often an idle event stream sends a keep-alive comment.
	keepAliveInterval = 15 * time.Second
)

// waitOptions describes whether a GET request for a service is a plain read, a long poll or a
// stream.
type waitOptions struct {
	stream bool
	index  uint64        // a long poll waits until the service's index differs from this one
	wait   time.Duration // the long poll's timeout, or 0 to respond immediately
}

func parseWaitOptions(r *http.Request) (waitOptions, error) {
	q := r.URL.Query()
	index, wait := q.Get("index"), q.Get("wait")
	switch {
	case r.Method == http.MethodHead:
		return waitOptions{}, nil
	case strings.Contains(r.Header.Get("Accept"), "text/event-stream"):
		return waitOptions{stream: true}, nil
	}
	if index == "" {
		if wait != "" {
			return waitOptions{}, refuse(http.StatusBadRequest,
				"the wait parameter requires index=N, the index from the previous response")
		}
		return waitOptions{}, nil
	}
	x := waitOptions{wait: defaultWait}
	var err error
	if x.index, err = strconv.ParseUint(index, 10, 64); err != nil {
		return x, refuse(http.StatusBadRequest, fmt.Sprintf(
			"index=%q: want the index from the previous response", index))
	}
	if wait == "" {
		return x, nil
	}
	if x.wait, err = confparse.ParseDuration(wait); err != nil || x.wait <= 0 || x.wait > maxWait {
		return x, refuse(http.StatusBadRequest, fmt.Sprintf("wait=%q: want a duration with its unit, like 30s, and at most 10m", wait))
	}
	return x, nil
}

// service serves GET /v1/services/{service} as a plain read, a long poll or an event stream.
func (h *Handler) service(w http.ResponseWriter, r *http.Request) {
	at, ok := parseKey(w, r)
	if !ok {
		return
	}
	x, err := parseWaitOptions(r)
	if err != nil {
		fail(w, err)
		return
	}
	if x.stream || x.wait > 0 {
		select {
		case h.waiting <- struct{}{}:
			defer func() { <-h.waiting }()
		default:
			fail(w, fmt.Errorf("this server has reached its limit of %d long polls and streams: use another member, or run an agent on each host",
				cap(h.waiting)))
			return
		}
	}
	watcher, release := h.useWatcher(w, r, at.service)
	if watcher == nil {
		return
	}
	defer release()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.running, cancel)()
	if x.stream {
		stream(ctx, w, at.service, watcher)
		return
	}
	set := watcher.Set()
	if x.wait > 0 {
		set = h.poll(ctx, at.service, watcher, x)
	}
	send(w, "application/json", h.bodies.get(bodyKey{service: at.service}, set,
		func() []byte { return encodeService(Tell(at.service, set)) }))
}

// poll serves a long poll. It waits until the service's content hash differs from the one that the
// client sent, or until the timeout, and returns the current instances.
func (h *Handler) poll(
	ctx context.Context, service string, watcher *discovery.Watcher, x waitOptions,
) *discovery.Set {
	ctx, cancel := context.WithTimeout(ctx, x.wait)
	defer cancel()
	await := func(ctx context.Context, same bool) {
		for change := range watcher.Changes(ctx) {
			if (h.indexes.lookup(service, change.Set).index == x.index) == same {
				return
			}
		}
	}
	switch current := h.indexes.lookup(service, watcher.Set()); {
	case x.index == 0, current.justReplaced(x.index):
		return watcher.Set()
	case x.index != current.index:
		// The client's content hash is unknown here. It may come from a member that is ahead of
		// this one or disagrees with it.
		catchUp, cancel := context.WithTimeout(ctx, catchUpTime)
		defer cancel()
		await(catchUp, true)
	}
	await(ctx, false)
	return watcher.Set()
}

// stream sends a snapshot of the service and then its changes as server-sent events. Each event is
// one line of JSON.
func stream(
	ctx context.Context, w http.ResponseWriter, service string, watcher *discovery.Watcher,
) {
	httpjson.SetHeaders(w, "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // disables response buffering in nginx
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	events := make(chan *Service)
	work.Go(func() {
		defer close(events)
		for s := range Follow(ctx, service, watcher) {
			select {
			case events <- s:
			case <-ctx.Done():
				return
			}
		}
	})
	beat := time.NewTicker(keepAliveInterval)
	defer beat.Stop()
	for {
		var part []byte
		select {
		case s, ok := <-events:
			if !ok {
				return
			}
			part = fmt.Appendf(nil, "id: %d\ndata: %s\n", s.Index, encode(s))
		case <-beat.C:
			part = []byte(":\n\n") // an SSE comment, which clients ignore
		}
		if write(w, part) != nil {
			return
		}
	}
}
