package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/admin/watchjson"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/tiers"
)

const (
	heartbeatInterval = time.Second
	// pathOverhead is the memory of a watched path apart from its text: its entries in the maps of
	// data.Watch and of heldPaths.
	pathOverhead = 160
	// chargeStep is the unit in which a watch is charged, so that few events lock the budget. The
	// remainder fits in the memory that a waiter's place sets aside.
	chargeStep = 8 << 10
)

// ServeWatch serves GET /v1/tree/watch?path=PATH, which streams a recursive data.Watch.
func (z *Tree) ServeWatch(w http.ResponseWriter, r *http.Request) {
	path := httpinput.Param(r, "path")
	t, err := z.treeFor(r)
	if err == nil {
		err = checkWatchable(r.Context(), t, path)
	}
	if err != nil {
		httpjson.Error(w, err)
		return
	}
	httpjson.SetHeaders(w, "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no") // disables response buffering in nginx
	if r.Method == http.MethodHead {
		return
	}

	ctx, cancel := context.WithCancelCause(r.Context())
	out := newWatchWriter(w)
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() { cancel(out.sendHeartbeats(ctx, z.Stopping)) })
	cancel(sendEvents(ctx, out, t, path, CallerOf(r).Operator))
	heartbeats.Wait()
	if r.Context().Err() == nil {
		out.end(context.Cause(ctx))
	}
}

// checkWatchable returns the error that must become the status of a watch. data.Watch itself waits
// during an outage, when a new client had better try another server.
func checkWatchable(ctx context.Context, t data.Tree, path string) error {
	if !tiers.ValidPath(path) {
		return invalidPath("path", path, "/config")
	}
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	_, err := t.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("watch %s: %w: no quorum has responded: retry at another member or agent",
			path, tiers.ErrUnavailable)
	}
	return err
}

// sendEvents sends the events of the subtree at path, until ctx is done or an error occurs.
func sendEvents(ctx context.Context, out *watchWriter, t data.Tree, path string, operator bool) error {
	events := data.Watch(ctx, t, path, data.Recursive(), data.OnFresh(out.setFresh))
	held := heldPaths{w: out.w, paths: make(map[string]struct{})}
	send := out.sendEvent
	if !operator && tiers.AtOrBelow(tiers.OwnPath, path) {
		send = withoutMetadata(send)
	}
	for e, err := range events {
		if err != nil {
			return err
		}
		if !held.update(&e) {
			return fmt.Errorf("watch %s: this server has no memory for a watch of %d or more znodes: watch a smaller subtree, use another member or agent, or raise the memory limit",
				path, len(held.paths))
		}
		if err := send(watchjson.NewRecord(&e)); err != nil {
			return err
		}
	}
	return nil
}

// withoutMetadata returns a function that passes records to send, except those of Strata's own
// znodes. It delays each record until the next one, because an omitted record can carry the mark of
// their group.
func withoutMetadata(send func(watchjson.Record) error) func(watchjson.Record) error {
	var delayed watchjson.Record // Event is empty if there is none
	release := func() error {
		r := delayed
		delayed = watchjson.Record{}
		if r.Event == "" {
			return nil
		}
		return send(r)
	}
	return func(r watchjson.Record) error {
		if !tiers.AtOrBelow(r.Path, tiers.OwnPath) {
			if err := release(); err != nil {
				return err
			}
			delayed = r
		}
		if !r.Last {
			return nil
		}
		delayed.Last, delayed.Zxid = true, r.Zxid
		return release()
	}
}

// heldPaths charges a response for the paths that its data.Watch keeps in memory.
type heldPaths struct {
	w       http.ResponseWriter
	paths   map[string]struct{} // an event does not say whether its path is new
	bytes   int64
	charged int64
}

// update accounts for e, and reports whether the watch still fits in the budget.
func (h *heldPaths) update(e *data.Event) bool {
	before := len(h.paths)
	switch e.Kind {
	case data.Present:
		h.paths[e.Path] = struct{}{}
	case data.Deleted:
		delete(h.paths, e.Path)
	case data.Complete:
	}
	h.bytes += int64(len(h.paths)-before+e.Hidden) * int64(pathOverhead+len(e.Path))

	charge := h.bytes - h.bytes%chargeStep
	if charge == h.charged {
		return true
	}
	h.charged = charge
	return delivery.Hold(h.w, charge)
}

// sendHeartbeats sends heartbeats until ctx is done, the server is stopping or a write fails. They
// come from a timer, because the watch reports nothing during an outage.
func (out *watchWriter) sendHeartbeats(ctx context.Context, stopping <-chan struct{}) error {
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-stopping:
			return longpoll.ErrStopping
		case <-tick.C:
			if err := out.sendHeartbeat(); err != nil {
				return err
			}
		}
	}
}
