package zkcompat

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

const (
	configPath = "/zookeeper/config"
	// directoriesMaxAge is how long the result of Host.LocalPaths is reused.
	directoriesMaxAge = time.Second
)

// implicitReads serves, without a quorum, the reads that client libraries send on their own.
//
// Curator reads /zookeeper/config after every connect, and most clients check that each ancestor of
// a path exists before they use it. These znodes are usually on a strong route. Clients take a
// failure for a broken connection, so one that uses only eventual and readonly routes would stall,
// and Curator would discard its session.
//
// While the server reaches a quorum, these are ordinary reads. Otherwise:
//   - A member that has the tree returns its local state, also through an agent.
//   - Any other server reports the znode as existing, with an empty Stat. That reveals nothing that
//     an ACL protects. A watch is deferred until the client reconnects; see closeInterrupted.
type implicitReads struct {
	srv         *Server
	directories atomic.Pointer[directories]
	lastConfig  atomic.Pointer[configResult]
	// online is canceled while the server has no tree to read from. It keeps an implicit read from
	// delaying the connection's later responses for a whole failover timeout.
	online atomic.Pointer[context.Context]

	// Only followMode accesses these fields.
	cancel       context.CancelFunc
	offlineSince time.Time
}

// directories is an immutable set of the znodes that lead to paths that need no quorum.
type directories struct {
	// permanent has a key for each znode. The value is true if it cannot be deleted.
	permanent map[string]bool
	listed    time.Time
}

// configResult is a result of getData on configPath, and the identities that were allowed to read
// it.
type configResult struct {
	caller []tiers.Identity
	view   tiers.View
}

func (r *implicitReads) init(s *Server) {
	r.srv = s
	r.resetOnline()
}

func (r *implicitReads) resetOnline() {
	ctx, cancel := context.WithCancel(r.srv.readCtx)
	r.cancel = cancel
	r.online.Store(&ctx)
}

// offlineDelay is how long implicit reads wait for an agent's failover.
const offlineDelay = 500 * time.Millisecond

// update maintains r.online.
func (r *implicitReads) update(now time.Time) {
	host := &r.srv.host
	switch offline := host.Alone() && (host.Agent || !host.ReadOnly()); {
	case !offline:
		r.offlineSince = time.Time{}
		if (*r.online.Load()).Err() != nil {
			r.resetOnline()
		}
	case r.offlineSince.IsZero():
		r.offlineSince = now
	case now.Sub(r.offlineSince) >= offlineDelay:
		r.cancel()
	}
}

// lookUp reports whether path leads to a path that needs no quorum, and whether it is permanent.
func (r *implicitReads) lookUp(path string, now time.Time) (found, permanent bool) {
	d := r.directories.Load()
	if d == nil || now.Sub(d.listed) > directoriesMaxAge {
		d = &directories{map[string]bool{"/": true}, now}
		for _, p := range r.srv.host.LocalPaths() {
			// The prefix of an eventual route always exists, and its ancestors cannot be deleted.
			mount := r.srv.contract(p).MinorityWritable &&
				!r.srv.contract(tiers.ParentPath(p)).MinorityWritable
			if !mount {
				p = tiers.ParentPath(p)
			}
			for ; len(p) > 1; p = tiers.ParentPath(p) {
				d.permanent[p] = d.permanent[p] || mount
			}
		}
		r.directories.Store(d)
	}
	permanent, found = d.permanent[path]
	return found, permanent
}

// includes reports whether a read is one that clients send on their own.
func (r *implicitReads) includes(op jute.Opcode, path string, now time.Time) bool {
	if op != jute.OpExists || path == configPath {
		return path == configPath && (op == jute.OpExists || op == jute.OpGetData)
	}
	found, _ := r.lookUp(path, now)
	return found
}

func (s *Server) lacksQuorum() bool { return s.host.ReadOnly() || s.host.Alone() }

// followImplicit is like follow for a read that may return local state without a quorum.
func (c *conn) followImplicit(s *slot, q tiers.Query, then func(tiers.Receipt, error)) {
	ctx, after := c.srv.readCtx, c.prepareRead(&q)
	online := *c.srv.implicit.online.Load()
	if online.Err() != nil && !c.srv.host.Alone() {
		online = ctx
	}
	switch {
	case c.srv.contract(q.Path).Linearizable:
		q.Local = q.Local || after == nil || c.srv.host.ReadOnly() && !c.awaitsQuorum(s)
		ctx = online
	case q.Watch == nil && c.srv.host.Agent:
		// An offline agent responds promptly if it has cached the znode, and otherwise not at all.
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		stop := context.AfterFunc(online, func() { time.AfterFunc(offlineDelay, cancel) })
		respond := then
		then = func(r tiers.Receipt, err error) {
			stop()
			cancel()
			respond(r, err)
		}
	}
	c.track(s, c.srv.cfg.Tier.Follow(ctx, q, after), then)
}

// awaitsQuorum reports whether a request before s may still return a later state of the replicated
// tree than the local one.
func (c *conn) awaitsQuorum(s *slot) bool {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	return slices.ContainsFunc(c.out.slots, func(x *slot) bool {
		return x != s && !x.filled && !x.implicit && x.op != jute.OpSetWatches &&
			x.op != jute.OpSetWatches2 &&
			(x.op == jute.OpMultiRead || c.srv.contract(rooted(x.subject.path)).ReplicatedZxids)
	})
}

// readImplicit starts the implicit read in s, and passes its result to respond.
func (c *conn) readImplicit(s *slot, q tiers.Query, respond func(tiers.Receipt, error)) {
	caller, last := c.out.caller, &c.srv.implicit.lastConfig
	leased := s.subject.watch && !guardOf(c).deadline().IsZero()
	if q.Path == configPath && c.srv.host.HidesClientAddresses {
		q.Want = tiers.WantData // exists reports the length of the redacted data
	}
	c.followImplicit(s, q, func(r tiers.Receipt, err error) {
		c.srv.redact(q.Path, &r.View)
		if err == nil && q.Want == tiers.WantData {
			last.Store(&configResult{caller, tiers.View{Data: r.View.Data, Stat: r.View.Stat}})
		}
		if codeOf(err) != jute.CodeConnectionLoss || !c.maySubstitute(s, leased) {
			respond(r, err)
			return
		}
		r = tiers.Receipt{View: tiers.View{Data: []byte{}}}
		if x := last.Load(); q.Path == configPath && x != nil && slices.Equal(x.caller, caller) {
			r.View = x.view
		}
		if s.subject.watch {
			c.out.mu.Lock()
			c.out.markUnrestored(s, q.Path, c.out.known)
			c.out.mu.Unlock()
		}
		respond(r, nil)
	})
}

// redact applies Host.HidesClientAddresses to the result of a read of path.
func (s *Server) redact(path string, v *tiers.View) {
	if path == configPath && s.host.HidesClientAddresses {
		*v = redactClientAddresses(*v)
	}
}

// redactClientAddresses removes the suffix from lines like
// server.N=HOST:PORT:PORT:ROLE;CLIENT-ADDRESS.
func redactClientAddresses(v tiers.View) tiers.View {
	if len(v.Data) == 0 {
		return v // ZooKeeper clients distinguish empty data from null
	}
	lines := bytes.Split(v.Data, []byte("\n"))
	for i, line := range lines {
		lines[i], _, _ = bytes.Cut(line, []byte(";"))
	}
	v.Data = bytes.Join(lines, []byte("\n"))
	v.Stat.DataLength = int32(len(v.Data))
	return v
}

// maySubstitute reports whether the server may answer the failed implicit read in s itself. A
// deferred watch holds the client's zxid back, which must not hide a lock; see allowsRewind.
func (c *conn) maySubstitute(s *slot, leased bool) bool {
	contract := c.srv.contract(s.subject.path)
	return c.srv.lacksQuorum() && contract.MaxStaleness == 0 &&
		(!s.subject.watch || contract.Linearizable && !leased)
}

// createsPermanentAncestor reports whether op needs a quorum, which the server lacks, to create a
// znode that cannot have been deleted. Many clients create each ancestor of a path, and ignore
// NodeExists.
func (c *conn) createsPermanentAncestor(op *tiers.Op) bool {
	if op.Kind != tiers.OpCreate || op.Mode != tiers.Persistent && op.Mode != tiers.Container {
		return false
	}
	_, permanent := c.srv.implicit.lookUp(op.Path, c.receivedAt)
	return permanent && c.srv.host.ReadOnly() && c.srv.contract(op.Path).Linearizable
}

// rejectExisting answers the create in s with NodeExists if the local tree has the znode, and
// otherwise drops it like any write without a quorum.
func (c *conn) rejectExisting(s *slot, path string) error {
	s.subject.path, s.implicit = path, true
	if !c.open(s) {
		return errGone
	}
	var exists atomic.Bool
	c.followImplicit(s, tiers.Query{Path: path}, func(_ tiers.Receipt, err error) {
		if err != nil {
			s.answer(tiers.Receipt{}, tiers.ErrUnavailable)
			return
		}
		exists.Store(true)
		s.answer(tiers.Receipt{}, tiers.ErrNodeExists)
	})
	if !exists.Load() { // the create may count as dropped, so no later write may be applied
		c.lease.Load().Pipeline.Fail(sideband.ErrWriteGap)
	}
	return nil
}
