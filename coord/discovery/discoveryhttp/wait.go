package discoveryhttp

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/recipe/selection"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

// keepAliveInterval is how often an idle event stream sends a keep-alive comment.
const keepAliveInterval = 15 * time.Second

// waitOptions describes whether a GET request for a service is a plain read, a long poll or a
// stream.
type waitOptions struct {
	longpoll.Options
	stream bool
}

func parseWaitOptions(r *http.Request) (waitOptions, error) {
	if longpoll.StreamRequested(r) {
		return waitOptions{stream: true}, nil
	}
	poll, err := longpoll.Parse(r)
	return waitOptions{Options: poll}, err
}

// service serves GET /v1/services/{service} as a plain read, a long poll or an event stream.
func (h *Handler) service(w http.ResponseWriter, r *http.Request, at instanceKey) error {
	x, err := parseWaitOptions(r)
	if err != nil {
		return err
	}
	v, err := parseView(r, at.service)
	if err != nil {
		return err
	}
	directory := h.directory
	if x.stream || x.Wait > 0 {
		if err := h.waiting.Acquire(); err != nil {
			return err
		}
		defer h.waiting.Release()
		var release func()
		directory, release = h.awaited.use(at.service)
		defer release()
	}
	watcher, release, err := useWatcher(r, directory, at.service)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.running, cancel)()
	if x.stream {
		h.stream(ctx, w, v, watcher)
		return nil
	}
	set := watcher.Set()
	if x.Wait > 0 {
		set = h.poll(ctx, v, watcher, x)
	}
	key := bodyKey{service: v.Service, selection: v.Selection.String()}
	send(w, "application/json", h.bodies.get(key, set,
		func() []byte { return encodeService(v.Snapshot(set)) }))
	return nil
}

// poll serves a long poll. It waits until the view's content hash differs from the one that the
// client sent, or until the timeout, and returns the current instances.
func (h *Handler) poll(
	ctx context.Context, v servicejson.View, watcher *discovery.Watcher, x waitOptions,
) *discovery.Set {
	ctx, cancel := context.WithTimeout(ctx, x.Wait)
	defer cancel()
	await := func(ctx context.Context, same bool) {
		for change := range watcher.Changes(ctx) {
			if (h.indexes.lookup(v, change.Set).index == x.Index) == same {
				return
			}
		}
	}
	switch current := h.indexes.lookup(v, watcher.Set()); {
	case x.Index == 0, current.justReplaced(x.Index):
		return watcher.Set()
	case x.Index != current.index:
		// The client's content hash is unknown here. It may come from a member that is ahead of
		// this one or disagrees with it.
		catchUp, cancel := context.WithTimeout(ctx, longpoll.CatchUpTime)
		defer cancel()
		await(catchUp, true)
	}
	await(ctx, false)
	return watcher.Set()
}

// stream sends a snapshot of the view and then its changes as server-sent events. Each event is
// one line of JSON.
func (h *Handler) stream(ctx context.Context, w http.ResponseWriter, v servicejson.View, watcher *discovery.Watcher) {
	httpjson.SetHeaders(w, "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // disables response buffering in nginx
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	events := make(chan []byte)
	work.Go(func() {
		defer close(events)
		for text := range h.events(ctx, v, watcher) {
			select {
			case events <- text:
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
		case part = <-events:
			if part == nil {
				return
			}
		case <-beat.C:
			part = []byte(":\n\n") // an SSE comment, which clients ignore
		}
		if _, err := w.Write(part); err != nil || http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}

// events yields the encoded events of a stream. Streams that make the same step share its encoding.
func (h *Handler) events(ctx context.Context, v servicejson.View, watcher *discovery.Watcher) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		var previous *discovery.Set
		var index uint64 // of previous
		key := bodyKey{service: v.Service, selection: v.Selection.String(), event: true}
		for c := range watcher.Changes(ctx) {
			key.update = previous != nil
			event := h.bodies.getStep(key, previous, c.Set, func() ([]byte, uint64) {
				s := v.Step(previous, index, &c)
				if s == nil {
					return nil, index
				}
				return fmt.Appendf(nil, "id: %d\ndata: %s\n", s.Index, encode(s)), s.Index
			})
			previous, index = c.Set, event.index
			if event.text != nil && !yield(event.text) {
				return
			}
		}
	}
}

// parseView returns the view of a service that the request's meta parameters select.
func parseView(r *http.Request, service string) (servicejson.View, error) {
	v := servicejson.View{Service: service, Selection: make(selection.Selection)}
	for _, pair := range r.URL.Query()["meta"] {
		key, value, _ := strings.Cut(pair, "=")
		if err := v.Selection.Add(key, value); err != nil {
			return servicejson.View{}, httpjson.BadRequest("invalid parameter meta=KEY=VALUE: %v", err)
		}
	}
	return v, nil
}
