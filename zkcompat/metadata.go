package zkcompat

import (
	"errors"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

// Strata's own znodes, below tiers.OwnPath, are world-readable, because every agent needs them.
// They name the paths of rules, releases and drains regardless of those paths' ACLs, so this server
// shows them only to super users. For any other client, tiers.OwnPath has no children. NoAuth would
// stop the tools that walk the whole tree, and would confirm a guessed name.
//
// No response may depend on whether a hidden znode exists, so no request reaches one. The server
// substitutes a stand-in for its path: an invalid path with the same depth, at which no znode can
// exist. A write thus fails at the right position of a multi, and a member still audits it. A watch
// on a stand-in can be checked and removed, but never fires.
//
// The results for the ancestors of the hidden znodes need corrections instead:
//
//   - hideChildren removes the children of tiers.OwnPath, and their traces in its Stat.
//   - countVisible subtracts the hidden znodes from a number of descendants.
//   - hidesEvent drops the events that a watch on an ancestor receives for them.
const (
	hiddenPrefix = tiers.OwnPath + "/"
	// systemQuotaPrefix contains the quotas on /zookeeper and its descendants. Their usage would
	// reveal the hidden znodes, so only a super user may write them.
	systemQuotaPrefix = quotaPrefix + "zookeeper/"
	quotaPrefix       = "/zookeeper/quota/"

	// standInMark is a character that tiers.ValidPath rejects.
	standInMark = "\x01"
)

// hides reports whether the znode at path is hidden from the client. Like all functions in this
// file that read the client's credentials, it must be called by the reader or with out.mu held.
func (c *conn) hides(path string) bool {
	return strings.HasPrefix(path, hiddenPrefix) && !tiers.IsSuper(c.out.caller)
}

// hidesChildren reports whether path is the parent of the znodes that are hidden from the client.
func (c *conn) hidesChildren(path string) bool {
	return path == tiers.OwnPath && !tiers.IsSuper(c.out.caller)
}

// hidesDescendants reports whether path is a more distant ancestor of those znodes.
func (c *conn) hidesDescendants(path string) bool {
	return (path == "/" || path == "/zookeeper") && !tiers.IsSuper(c.out.caller)
}

// hidesEvent reports whether ev would reveal a hidden znode to the client.
func (c *conn) hidesEvent(ev *tiers.Event) bool {
	return c.hides(ev.Path) || ev.Type == tiers.NodeChildrenChanged && c.hidesChildren(ev.Path)
}

// tierPath returns the path with which a tier executes the client's request for path. That is path
// itself, or a stand-in if it is hidden.
func (c *conn) tierPath(path string) string {
	if !c.hides(path) {
		return path
	}
	return hiddenPrefix + standInMark + path[len(hiddenPrefix):]
}

// requestedPath is the inverse of conn.tierPath.
func requestedPath(path string) string {
	if rest, ok := strings.CutPrefix(path, hiddenPrefix+standInMark); ok {
		return hiddenPrefix + rest
	}
	return path
}

// writePath is like tierPath for a write.
func (c *conn) writePath(path string) string {
	if strings.HasPrefix(path, systemQuotaPrefix) && !tiers.IsSuper(c.out.caller) {
		// The parent of this stand-in exists. After NoNode, clients would keep creating the parents
		// of the requested path.
		return quotaPrefix + strings.ReplaceAll(path[len(quotaPrefix):], "/", standInMark)
	}
	return c.tierPath(path)
}

// hasStandIn reports whether writePath has replaced the path of op.
func hasStandIn(op tiers.Op) bool {
	return strings.HasPrefix(op.Path, "/zookeeper/") && strings.Contains(op.Path, standInMark)
}

// withStandInErrors wraps the callback of a transaction. A tier can reject a stand-in as malformed,
// although the client's path was not. Such a create is denied instead, and any other operation
// finds no znode.
func withStandInErrors(
	ops []tiers.Op, respond func(tiers.Receipt, error),
) func(tiers.Receipt, error) {
	if !slices.ContainsFunc(ops, hasStandIn) {
		return respond
	}
	return func(r tiers.Receipt, err error) {
		i := slices.IndexFunc(r.Results, func(result tiers.Result) bool {
			return errors.Is(result.Err, tiers.ErrBadArguments)
		})
		if len(r.Results) == len(ops) && i >= 0 && hasStandIn(ops[i]) {
			err = tiers.ErrNoNode
			if ops[i].Kind == tiers.OpCreate {
				err = tiers.ErrNoAuth
			}
			r.Results = tiers.FailedResults(len(ops), i, err)
		}
		respond(r, err)
	}
}

// hideChildren changes v to show a znode that has never had children.
func hideChildren(v *tiers.View) {
	v.Children, v.Count = nil, 0
	v.Stat.NumChildren, v.Stat.Cversion, v.Stat.Pzxid = 0, 0, v.Stat.Czxid
}

// withoutChildren wraps the callback of a read, and applies hideChildren to its result.
func withoutChildren(respond func(tiers.Receipt, error)) func(tiers.Receipt, error) {
	return func(r tiers.Receipt, err error) {
		hideChildren(&r.View)
		respond(r, err)
	}
}

// withoutHidden returns the paths that are not below tiers.OwnPath. It does not modify paths.
func withoutHidden(paths []string) []string {
	isHidden := func(path string) bool { return strings.HasPrefix(path, hiddenPrefix) }
	if !slices.ContainsFunc(paths, isHidden) {
		return paths
	}
	return slices.DeleteFunc(slices.Clone(paths), isHidden)
}

// countAttempts limits how often countVisible reads the counts for one request.
const countAttempts = 8

// countVisible handles getAllChildrenNumber for a proper ancestor of tiers.OwnPath. It blocks the
// reader, so that a repeated read cannot show the effect of a later request.
//
// No tier reads two counts atomically. Their difference is right if both show the same state, or if
// the hidden count was the same before and after the total. Otherwise both are read again. The last
// attempt can be off by the hidden znodes that were created or deleted between its two reads.
func (c *conn) countVisible(s *slot, path string) error {
	s.subject.path = path
	if !c.open(s) {
		return errGone
	}
	totalQuery := tiers.Query{Path: path, Want: tiers.WantDescendants}
	after := c.prepareRead(&totalQuery)
	hiddenQuery := totalQuery
	hiddenQuery.Path = tiers.OwnPath
	// As for any descendant, the client needs no permission on tiers.OwnPath. An untrusted agent
	// cannot claim this identity. If the ACL denies its read, the result includes the hidden
	// znodes, like any others that an ACL protects.
	hiddenQuery.Caller = append(slices.Clip(totalQuery.Caller), identity.Super())

	previous := int32(-1)
	for attempt := 1; ; attempt++ {
		first := c.srv.cfg.Tier.Follow(c.srv.readCtx, totalQuery, after)
		second := c.srv.cfg.Tier.Follow(c.srv.readCtx, hiddenQuery, first)
		total, err := c.out.awaitResult(first)
		hidden, hiddenErr := c.out.awaitResult(second)
		if err == nil && !errors.Is(hiddenErr, tiers.ErrNoNode) && !errors.Is(hiddenErr, tiers.ErrNoAuth) {
			err = hiddenErr
		}

		n := hidden.View.Count
		sameState := max(total.Zxid, total.View.Zxid) == max(hidden.Zxid, hidden.View.Zxid)
		if err != nil || sameState || n == previous || attempt == countAttempts {
			total.View.Count = max(total.View.Count-n, total.View.Stat.NumChildren)
			s.answer(total, err)
			return nil
		}
		previous, after = n, nil
	}
}
