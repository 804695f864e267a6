package coord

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
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// RouteEffect is what a change of routes does to the paths at and below a prefix, but for those
// that have a longer one.
type RouteEffect struct {
	Prefix string `json:"prefix"`
	From   string `json:"from"` // tier
	To     string `json:"to"`
	// Hidden znodes stay in the tree that the paths leave, and are not shown any more; Ephemerals
	// of them belong to Sessions.
	Hidden     int               `json:"hidden"`
	Ephemerals int               `json:"ephemerals"`
	Sessions   []tiers.SessionID `json:"sessions,omitempty"`
	// Appear are znodes that are there already in the tree that the paths go to.
	Appear int `json:"appear"`
}

// surveyCall asks a member what is at paths whose tree is to change.
type surveyCall struct {
	From []Route `json:"from"`
	To   []Route `json:"to"`
	// Closed is the revision that has closed the paths: the member answers when it shows them to
	// nobody, and nothing that it was asked before can change them. 0: they are open.
	Closed uint64 `json:"closed,omitempty"`
}

// handleSurvey answers survey of the leader.
func (r *rerouter) handleSurvey(ctx context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var call surveyCall
	if err := json.Unmarshal(body, &call); err != nil {
		return nil, fmt.Errorf("malformed survey: %w", err)
	}
	effects, err := r.look(ctx, &call)
	if err != nil {
		return nil, err
	}
	return json.Marshal(effects)
}

// survey has all members of the cluster look. Error: a member does not answer.
func (r *rerouter) survey(ctx context.Context, call *surveyCall) ([]RouteEffect, error) {
	body, err := json.Marshal(call)
	if err != nil {
		return nil, fmt.Errorf("encode a survey: %w", err)
	}
	var mu sync.Mutex
	var work sync.WaitGroup
	var errs []error
	var others [][]RouteEffect
	for _, s := range r.strong.Servers() {
		if s.Name == r.self {
			continue
		}
		work.Go(func() {
			var x []RouteEffect
			addr, known := r.roster.Address(s.Name)
			err := errors.New("it is away")
			if known {
				var b []byte
				b, err = r.greeter.CallMember(ctx, peerrpc.MethodSurvey, s.Name, addr, body)
				if err == nil {
					err = json.Unmarshal(b, &x)
				}
			}
			mu.Lock()
			defer mu.Unlock()
			switch remote := (*peernet.RemoteError)(nil); {
			case errors.As(err, &remote):
				errs = append(errs, fmt.Errorf("member %s can't: %w", s.Name, err))
			case err != nil:
				errs = append(errs, fmt.Errorf("member %s does not answer: %w: start it, or "+
					"remove it from the cluster", s.Name, err))
			}
			others = append(others, x)
		})
	}
	effects, err := r.look(ctx, call)
	work.Wait()
	if err := errors.Join(append(errs, err)...); err != nil {
		return nil, fmt.Errorf("%w: every member must take part: %w", tiers.ErrUnavailable, err)
	}
	for _, other := range others {
		for i := range min(len(effects),
			len(other)) { // a member may not have heard of every eventual znode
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

// look tells what this member has at paths whose tree is to change.
func (r *rerouter) look(ctx context.Context, call *surveyCall) (effects []RouteEffect, err error) {
	if call.Closed > 0 {
		if err := r.isClosed(ctx, call.Closed); err != nil {
			return nil, err
		}
	}
	if err := tiers.Sync(ctx, r.strong, "/"); err != nil {
		return nil, err
	}
	found := regions{routing: r.routing}
	for _, x := range slices.Concat(call.From, call.To) {
		found.prefixes = append(found.prefixes, x.Prefix)
	}
	if err := r.agreement.canRoute(call.To); err != nil {
		return nil, err
	}
	for _, d := range differences(call.From, call.To, sameTree) {
		e := RouteEffect{Prefix: d.prefix, From: d.a.Tier, To: d.b.Tier, Hidden: found.count(d.a,
			d.prefix), Appear: found.count(d.b, d.prefix)}
		e.Ephemerals, e.Sessions = found.ephemerals(d.a, d.prefix)
		effects = append(effects, e)
	}
	return effects, found.err
}

// isClosed returns when this member shows nobody what the revision has closed, now or after a
// restart, and no txn can reach it any more.
func (r *rerouter) isClosed(ctx context.Context, revision uint64) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for r.agreement.now().Revision < revision || r.agreement.kept.Load() < revision {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
	}
	if err := r.routing.router.Settle(ctx); err != nil {
		return err
	}
	return r.strong.Drain(ctx)
}

// regions counts znodes by prefix, without what has a longer one.
type regions struct {
	routing  *routing
	prefixes []string // of all routes, before and after
	err      error    // why a tier can't tell; nil: all can
}

// read asks the tree of a route, as it is here.
func (r *regions) read(of Route, q tiers.Query) (tiers.View, error) {
	q.Caller = []tiers.Identity{{Scheme: "super"}}
	v, err := r.routing.tree(of).read(q)
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		r.err = fmt.Errorf("the tier %s can't tell what is there: %w", of.Tier, err)
	}
	return v, err
}

// below counts the znodes below path, and path itself if it has data.
func (r *regions) below(of Route, path string) (count int, there bool) {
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

func (r *regions) count(of Route, prefix string) int {
	n, _ := r.below(of, prefix)
	for _, p := range r.inside(prefix) {
		if _, there := r.below(of, p); there {
			v, err := r.read(of, tiers.Query{Path: p, Want: tiers.WantDescendants})
			if err == nil {
				n -= int(v.Count) + 1
			}
		}
	}
	return max(n, 0)
}

// inside are the nearest prefixes below one.
func (r *regions) inside(prefix string) (in []string) {
	below := strings.TrimSuffix(prefix, "/") + "/"
	all := slices.Clone(r.prefixes)
	if prefix == "/" {
		all = append(all, "/zookeeper") // the server's own
	}
	slices.Sort(all)
	for _, p := range slices.Compact(all) {
		if p != prefix && strings.HasPrefix(p, below) && !slices.ContainsFunc(in,
			func(up string) bool { return isAtOrBelow(p, up) }) {
			in = append(in, p)
		}
	}
	return in
}

// ephemerals counts those of a region, and tells whose they are.
func (r *regions) ephemerals(of Route, prefix string) (count int, owners []tiers.SessionID) {
	inside := r.inside(prefix)
	for _, id := range r.routing.tree(of).owners() {
		v, err := r.read(of, tiers.Query{Want: tiers.WantEphemerals, Session: id})
		if err != nil {
			continue
		}
		own := 0
		for _, path := range v.Children {
			if isAtOrBelow(path, prefix) && !slices.ContainsFunc(inside,
				func(p string) bool { return isAtOrBelow(path, p) }) {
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
