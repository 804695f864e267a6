package zkcompat

import (
	"context"
	"errors"
	"maps"
	"path"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// replayBacklog is the size of unsent watch events at which childReplay pauses generating more.
	// It is far below maxEventBytes, so those events cannot overflow the connection.
	replayBacklog      = 64 << 10
	replayPollInterval = 20 * time.Millisecond
	replayReadTimeout  = 10 * time.Second
	replayRetryDelay   = time.Second
)

// childReplay sends NodeDataChanged for each child of an eventual directory when a client first
// reads the directory's data under a recursive watch.
//
// After a reconnect, CuratorCache lists a directory only if its cversion has changed. On eventual
// routes, two members can have the same cversion for different children, so the cache would miss
// children permanently. A CuratorCache also outlives its session, so new sessions need the replay
// too.
type childReplay struct {
	conn *conn

	// The remaining fields are guarded by conn.out.mu.
	scheduled map[string]bool // directories that need no further replay
	pending   map[string]bool // directories whose replay has not started
	running   bool
}

// resetReplay is called for a new recursive watch. It makes the next read of each directory under
// that watch send events for its children again. Only the connection's reader calls it.
func (o *output) resetReplay(root string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.replay == nil {
		o.replay = &childReplay{
			conn: o.conn, scheduled: make(map[string]bool), pending: make(map[string]bool),
		}
	}
	maps.DeleteFunc(o.replay.scheduled, func(dir string, _ bool) bool {
		return tiers.AtOrBelow(dir, root)
	})
}

// covers reports whether a znode is stored in the eventually consistent tier and is under one of
// the client's recursive watches.
func (r *childReplay) covers(znode string) bool {
	tier := r.conn.srv.cfg.Tier
	if tier.Contract(znode).ReplicatedZxids {
		return false
	}
	for !tier.HasWatch(r.conn, znode, tiers.ScopeRecursive) {
		if znode == "/" {
			return false
		}
		znode = tiers.ParentPath(znode)
	}
	return true
}

// afterRead wraps the callback of a getData request, so that reading a directory also schedules
// events for its children; see childReplay.
func (r *childReplay) afterRead(
	dir string, respond func(tiers.Receipt, error),
) func(tiers.Receipt, error) {
	if r.conn.srv.cfg.Tier.Contract(dir).ReplicatedZxids {
		return respond
	}
	return func(receipt tiers.Receipt, err error) {
		respond(receipt, err)
		if err == nil && receipt.View.Stat.NumChildren > 0 {
			r.schedule(dir)
		}
	}
}

func (r *childReplay) schedule(dir string) {
	o := &r.conn.out
	o.mu.Lock()
	defer o.mu.Unlock()
	// Starting a goroutine is safe here, because Server.Close marks connections as closing before
	// it waits for goroutines.
	if o.dead != nil || o.leaving || r.scheduled[dir] {
		return
	}
	r.scheduled[dir], r.pending[dir] = true, true
	if !r.running {
		r.running = true
		r.conn.srv.work.Go(r.run)
	}
}

// forget discards the record that events for a directory's children have been scheduled. Callers
// hold conn.out.mu.
func (r *childReplay) forget(dir string) {
	delete(r.scheduled, dir)
	delete(r.pending, dir)
}

// next returns the next directory whose children need events. If there is none, it returns "" and
// the calling goroutine must exit.
func (r *childReplay) next() string {
	r.conn.out.mu.Lock()
	defer r.conn.out.mu.Unlock()
	for dir := range r.pending {
		delete(r.pending, dir)
		return dir
	}
	r.running = false
	return ""
}

func (r *childReplay) run() {
	for dir := r.next(); dir != ""; dir = r.next() {
		if !r.covers(dir) || r.notifyChildren(dir) != nil {
			// No events could be sent for this directory's children, so stop tracking it now. The
			// deletion event that normally removes its entry may never come.
			r.conn.out.mu.Lock()
			delete(r.scheduled, dir)
			r.conn.out.mu.Unlock()
		}
	}
}

func (r *childReplay) notifyChildren(dir string) error {
	list, err := r.read(dir, tiers.WantChildren)
	if err != nil {
		return err
	}
	for _, name := range list.Children {
		child := path.Join(dir, name)
		// Read each child first, to skip those that the client may not read or that have been
		// deleted since the listing.
		switch _, err := r.read(child, tiers.WantStat); {
		case errors.Is(err, errGone):
			return err
		case err == nil && r.covers(child):
			r.conn.Notify(tiers.Event{Type: tiers.NodeDataChanged, Path: child, Zxid: -1})
		}
	}
	return nil
}

// read waits until the connection has capacity for an event, then reads with the client's
// credentials. It retries all errors but ErrNoNode and ErrNoAuth, and returns errGone once the
// connection is closed.
func (r *childReplay) read(znode string, want tiers.Want) (tiers.View, error) {
	c := r.conn
	for r.awaitCapacity() {
		ctx, cancel := context.WithTimeout(c.srv.ctx, replayReadTimeout)
		view, err := c.srv.cfg.Tier.Read(ctx, tiers.Query{
			Path: znode, Want: want, Caller: c.Identities(), Session: c.session(),
			Local: c.acceptsStale(),
		})
		cancel()
		if err == nil || errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNoAuth) {
			return view, err
		}
		_ = retry.Sleep(c.srv.ctx, replayRetryDelay) // awaitCapacity checks the context
	}
	return tiers.View{}, errGone
}

// awaitCapacity waits until the connection has space for another watch event. It returns false if
// the connection or the server is closed.
func (r *childReplay) awaitCapacity() bool {
	o := &r.conn.out
	for ctx := r.conn.srv.ctx; ctx.Err() == nil; {
		o.mu.Lock()
		closed, backlog := o.dead != nil || o.leaving, o.events.bytes
		o.mu.Unlock()
		if closed || backlog < replayBacklog {
			return !closed
		}
		_ = retry.Sleep(ctx, replayPollInterval)
	}
	return false
}
