package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

const (
	// agentLocks is the subtree in which an agent looks for locks by default. Unlike a member, it
	// cannot list the ephemeral znodes of all sessions.
	agentLocks = "/locks"
	// maxLockZnodes limits how many znodes an agent reads when it looks for locks, and maxLockData
	// how many bytes of each it keeps.
	maxLockZnodes, maxLockData = 200_000, 1 << 10
)

// AgentContenders returns a ContenderFinder for an agent, which fetches one subtree from a member
// and looks for locks in it.
func AgentContenders(tree tiers.Tier) ContenderFinder {
	return ContenderFinder{within: lockPath, at: func(
		ctx context.Context, below string,
	) (*contenders, error) {
		p := &treeSnapshot{Tier: tree, znodes: make(map[string]tiers.Change)}
		whole, err := p.load(ctx, below)
		if errors.Is(err, tiers.ErrUnavailable) && len(p.znodes) == 0 {
			if all, ok := p.loadAcrossRoutes(ctx, below); ok {
				whole, err = all, nil
			}
		}
		if err == nil && !whole {
			err = p.findHidden(ctx, below)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("the agent timed out waiting for a member to respond")
		}
		if err != nil {
			return nil, fmt.Errorf("list the locks under %s: %w: query a member instead",
				below, err)
		}
		c := &contenders{tier: p, paths: slices.Collect(maps.Keys(p.hidden)), hidden: p.hidden}
		for at, z := range p.znodes {
			if z.Stat.EphemeralOwner != 0 {
				c.paths = append(c.paths, at)
			}
		}
		which := ""
		if !whole {
			which = " that it has permission to read"
		}
		c.note = fmt.Sprintf("This agent lists only the locks under %s%s. To list those under another path, search for that path with a trailing slash. Members list all locks that you may read.", below, which)
		return c, nil
	}}
}

// lockPath returns the subtree to scan for locks that match a search text, whose last path element
// may be incomplete. It falls back to /locks, so that a search never scans the whole tree.
func lockPath(like string) string {
	dir := path.Clean(like[:strings.LastIndexByte(like, '/')+1])
	if dir == "/" || dir[0] != '/' || strings.HasPrefix(dir, agentLocks+"/") {
		return agentLocks
	}
	return dir
}

// treeSnapshot is a read-only copy of a subtree, which an agent fetches for one search for locks.
type treeSnapshot struct {
	tiers.Tier // provides the contracts

	znodes map[string]tiers.Change
	hidden map[string]bool // unreadable children and parents of znodes
}

// load copies the subtree at path. whole is false if ACLs hid any znode.
func (p *treeSnapshot) load(ctx context.Context, path string) (whole bool, err error) {
	feed, err := tiers.FeedOf(p.Tier, tiers.FeedQuery{Path: path})
	if err != nil {
		return false, err
	}
	defer feed.Close()
	for {
		b, err := feed.Next(ctx)
		if err != nil {
			return false, err
		}
		for _, c := range b.Changes {
			if c.Deleted {
				delete(p.znodes, c.Path)
				continue
			}
			c.Data = bytes.Clone(c.Data[:min(len(c.Data), maxLockData)])
			p.znodes[c.Path] = c
		}
		if len(p.znodes) > maxLockZnodes {
			return false, fmt.Errorf("the subtree has more than %d znodes, too many to search for locks", maxLockZnodes)
		}
		if b.Complete {
			return b.Whole, nil
		}
	}
}

// loadAcrossRoutes is like load for a subtree that contains other routes, such as a readonly
// directory below /locks. Members serve no feed of such a subtree, but can read it in one request if
// it is in one tree and within the limits of tiers.WantSubtree. Otherwise ok is false.
func (p *treeSnapshot) loadAcrossRoutes(ctx context.Context, path string) (whole, ok bool) {
	v, err := p.Tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantSubtree, Prefix: true})
	if errors.Is(err, tiers.ErrNoNode) {
		return true, true
	}
	if err != nil || len(v.Parts) == 0 || len(v.Parts) != len(v.Children) {
		return false, false
	}
	whole = true
	for i, at := range v.Children {
		if z := &v.Parts[i]; z.Err == nil {
			p.znodes[at] = tiers.Change{Path: at, Stat: z.View.Stat, Data: z.View.Data}
		} else {
			whole = false
		}
	}
	return whole, true
}

// findHidden records the children that are missing from the copy because their ACLs deny reading.
// Without them, the first readable waiter of a lock would appear to hold it.
func (p *treeSnapshot) findHidden(ctx context.Context, root string) error {
	p.hidden = make(map[string]bool)
	if _, ok := p.znodes[root]; !ok && len(p.znodes) > 0 {
		p.hidden[root] = true
	}
	for child := range p.znodes { // the member also sends readable descendants of unreadable znodes
		if _, ok := p.znodes[tiers.ParentPath(child)]; !ok && child != root {
			p.hidden[tiers.ParentPath(child)] = true
		}
	}
	visible := make(map[string]int32)
	for child := range p.znodes {
		visible[tiers.ParentPath(child)]++
	}
	for dir, z := range p.znodes {
		if z.Stat.NumChildren <= visible[dir] {
			continue
		}
		v, err := p.Tier.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantChildren, Prefix: true})
		if err != nil && !errors.Is(err, tiers.ErrNoNode) && !errors.Is(err, tiers.ErrNoAuth) {
			return err
		}
		for _, name := range v.Children {
			if _, ok := p.znodes[dir+"/"+name]; !ok {
				p.hidden[dir+"/"+name] = true
			}
		}
	}
	return nil
}

// Read implements tiers.Tier, for values, Stats and ACLs.
func (p *treeSnapshot) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	if p.hidden[q.Path] {
		return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoAuth}
	}
	z, ok := p.znodes[q.Path]
	if !ok {
		return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoNode}
	}
	return tiers.View{Data: z.Data, Stat: z.Stat, ACL: z.ACL}, nil
}
