package routing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// surveyRequest asks a member to count the znodes at the paths that a route change switches to
// another tier. It is the JSON request of peerrpc.MethodSurvey.
type surveyRequest struct {
	From []Route `json:"from"`
	To   []Route `json:"to"`
	// Closed is the revision of the settings that blocked the affected paths, or 0 if they are not
	// blocked. If it is set, the member responds only once it has stopped serving them and no
	// earlier request can modify them.
	Closed uint64 `json:"closed,omitempty"`
}

// HandleSurvey serves peerrpc.MethodSurvey.
func (r *Rerouter) HandleSurvey(ctx context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var call surveyRequest
	if err := json.Unmarshal(body, &call); err != nil {
		return nil, fmt.Errorf("malformed survey: %w", err)
	}
	effects, err := r.surveyLocal(ctx, &call)
	if err != nil {
		return nil, err
	}
	return json.Marshal(effects)
}

// callAll executes call on all members, and returns their replies with the local one first. It
// returns tiers.ErrUnavailable unless every member responds.
func callAll[Call, Reply any](
	ctx context.Context, r *Rerouter, method byte, call *Call,
	local func(context.Context, *Call) (Reply, error),
) ([]Reply, error) {
	body, err := json.Marshal(call)
	if err != nil {
		return nil, fmt.Errorf("encode a request for all members: %w", err)
	}

	var mu sync.Mutex
	var work sync.WaitGroup
	var errs []error
	var others []Reply
	for _, s := range r.raft.Servers() {
		if s.Name == r.self {
			continue
		}
		work.Go(func() {
			var x Reply
			addr, known := r.resolve(s.Name)
			err := errors.New("the member is unreachable")
			if known {
				var b []byte
				b, err = r.peers.CallMember(ctx, method, s.Name, addr, body)
				if err == nil {
					err = json.Unmarshal(b, &x)
				}
			}

			mu.Lock()
			defer mu.Unlock()
			switch _, isRemote := errors.AsType[*peernet.RemoteError](err); {
			case isRemote:
				errs = append(errs, fmt.Errorf("member %s cannot apply the route change: %w",
					s.Name, err))
			case err != nil:
				errs = append(errs, fmt.Errorf("member %s is not responding: %w: start it, or remove it from the cluster", s.Name, err))
			}
			others = append(others, x)
		})
	}

	own, err := local(ctx, call)
	work.Wait()
	if err := errors.Join(append(errs, err)...); err != nil {
		return nil, fmt.Errorf("%w: a route change requires all members: %w",
			tiers.ErrUnavailable, err)
	}
	return append([]Reply{own}, others...), nil
}

// survey asks all members to count the znodes that a route change affects, and merges their
// results.
func (r *Rerouter) survey(ctx context.Context, call *surveyRequest) ([]Effect, error) {
	all, err := callAll(ctx, r, peerrpc.MethodSurvey, call, r.surveyLocal)
	if err != nil {
		return nil, err
	}
	effects, others := all[0], all[1:]
	for _, other := range others {
		// Use the highest count that any member reports, because replication in the eventual tier
		// is asynchronous and some members may lack znodes.
		for i := range min(len(effects), len(other)) {
			e, x := &effects[i], &other[i]
			e.Hidden, e.Ephemerals, e.Appear = max(e.Hidden, x.Hidden), max(e.Ephemerals,
				x.Ephemerals), max(e.Appear, x.Appear)
			e.Sessions = append(e.Sessions, x.Sessions...)
			slices.Sort(e.Sessions)
			e.Sessions = slices.Compact(e.Sessions)
		}
	}
	return effects, nil
}

// surveyLocal counts this member's znodes at the paths that a route change switches to another
// tier.
func (r *Rerouter) surveyLocal(
	ctx context.Context, call *surveyRequest,
) (effects []Effect, err error) {
	if call.Closed > 0 {
		if err := r.awaitClosed(ctx, call.Closed); err != nil {
			return nil, err
		}
	}
	if err := tiers.Sync(ctx, r.raft, "/"); err != nil {
		return nil, err
	}
	found := regionCounter{table: r.table}
	for _, x := range slices.Concat(call.From, call.To) {
		found.prefixes = append(found.prefixes, x.Prefix)
	}
	if err := r.agreement.checkTiers(call.To); err != nil {
		return nil, err
	}
	for _, d := range differences(call.From, call.To, sameTree) {
		e := Effect{Prefix: d.prefix, From: d.a.Tier, To: d.b.Tier, Hidden: found.count(d.a,
			d.prefix), Appear: found.count(d.b, d.prefix)}
		e.Ephemerals, e.Sessions = found.ephemerals(d.a, d.prefix)
		effects = append(effects, e)
	}
	return effects, found.err
}

// awaitClosed waits until this member has applied and persisted the given revision of the settings,
// and no transaction can reach the paths that it blocks.
func (r *Rerouter) awaitClosed(ctx context.Context, revision uint64) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for r.agreement.Current().Revision < revision || r.agreement.persisted.Load() < revision {
		select {
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		case <-tick.C:
		}
	}
	// Wait for any write that this member began for an earlier route change, while it was the
	// leader. Such writes hold r.fence.
	r.fence.Lock()
	err := r.table.Router.Settle(ctx)
	r.fence.Unlock()
	if err != nil {
		return err
	}
	return r.raft.Drain(ctx)
}

// regionCounter counts the znodes that each route prefix governs: those at and below it, excluding
// those under a longer prefix.
type regionCounter struct {
	table    *Table
	prefixes []string // of all routes, before and after the change
	err      error    // the last failed read, if any
}

// read queries the local tree of a route.
func (r *regionCounter) read(of Route, q tiers.Query) (tiers.View, error) {
	q.Caller = []tiers.Identity{{Scheme: "super"}}
	v, err := r.table.treeOf(of).Read(q)
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		r.err = fmt.Errorf("count the znodes in tier %s: %w", of.Tier, err)
	}
	return v, err
}

// below counts the znodes below path, plus path itself if it has data. It also reports whether path
// exists.
func (r *regionCounter) below(of Route, path string) (count int, exists bool) {
	v, err := r.read(of, tiers.Query{Path: path, Want: tiers.WantDescendants})
	if err != nil {
		return 0, false
	}
	if s, err := r.read(of, tiers.Query{Path: path, Want: tiers.WantStat}); err == nil &&
		s.Stat.DataLength > 0 {
		return int(v.Count) + 1, true
	}
	return int(v.Count), true
}

func (r *regionCounter) count(of Route, prefix string) int {
	n, _ := r.below(of, prefix)
	for _, p := range r.inside(prefix) {
		if _, exists := r.below(of, p); exists {
			v, err := r.read(of, tiers.Query{Path: p, Want: tiers.WantDescendants})
			if err == nil {
				n -= int(v.Count) + 1
			}
		}
	}
	return max(n, 0)
}

// inside returns the outermost route prefixes below the given prefix. For example, with routes for
// /a/b and /a/b/c, the result for /a is only /a/b.
func (r *regionCounter) inside(prefix string) (in []string) {
	below := strings.TrimSuffix(prefix, "/") + "/"
	all := slices.Clone(r.prefixes)
	if prefix == "/" {
		all = append(all, "/zookeeper") // reserved for the server
	}
	slices.Sort(all)
	for _, p := range slices.Compact(all) {
		if p != prefix && strings.HasPrefix(p, below) && !slices.ContainsFunc(in,
			func(up string) bool { return tiers.AtOrBelow(p, up) }) {
			in = append(in, p)
		}
	}
	return in
}

// ephemerals counts the ephemeral znodes that a route prefix governs, and returns their owners.
func (r *regionCounter) ephemerals(of Route, prefix string) (count int, owners []tiers.SessionID) {
	inside := r.inside(prefix)
	for _, id := range r.table.treeOf(of).Owners() {
		v, err := r.read(of, tiers.Query{Want: tiers.WantEphemerals, Session: id})
		if err != nil {
			continue
		}
		own := 0
		for _, path := range v.Children {
			if tiers.AtOrBelow(path, prefix) && !slices.ContainsFunc(inside,
				func(p string) bool { return tiers.AtOrBelow(path, p) }) {
				own++
			}
		}
		if own > 0 {
			count += own
			owners = append(owners, id)
		}
	}
	slices.Sort(owners)
	return count, owners
}
