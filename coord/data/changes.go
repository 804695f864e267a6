package data

import (
	"bytes"
	"context"
	"fmt"
	"iter"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/changelog"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Commit holds all changes that one transaction, or one expiry, has made below a path.
type Commit struct {
	// Zxid identifies the commit, and is the cursor from which [Changes] continues after it.
	Zxid tiers.Zxid
	// Changes is sorted by path.
	Changes []Change
	// Hidden is the number of further changes, which ACLs hide from the caller.
	Hidden int
}

// Change is the net effect of a [Commit] on one znode. Old does not exist for a creation, and New
// does not exist for a deletion; see [Znode.Exists]. If the commit has deleted the znode and created
// it again, they have a different Stat.Czxid.
//
// Their Value is nil for a large value, and in a commit that exceeds 16 MiB with its values.
// Stat.DataLength is the size in all cases. Stat.NumChildren and Stat.Cversion are 0.
type Change struct {
	Path     string
	Old, New Znode
}

// Changes yields every commit after the given zxid that creates, deletes or writes a znode at or
// below path, once and in order. It then waits for further commits, until ctx is done or the caller
// breaks out of the loop. That includes the commits of ZooKeeper clients, the end of a session and
// the expiry of a TTL, but no change of an ACL. The znode does not have to exist.
//
// The route of path must keep a change log; see coord.Route. The first cursor is Subtree.Zxid, or
// the Event.Zxid of a consistent mark, and later ones are Commit.Zxid. A cursor is valid at every
// member, and across restarts. While only other paths change, Changes yields an empty commit every
// few seconds, so that a stored cursor can keep up with the log.
//
// A change is hidden unless the caller may read both of its states, and also the current znode and
// its ancestors up to path, where they exist.
//
// Changes keeps waiting during leader elections, reconnections and loss of quorum. Any other error
// is yielded and ends the iteration:
//
//   - strata.ErrCompacted: the log no longer has every commit after the cursor, because the consumer
//     has fallen behind, or because a restore or a route change has restarted the log. Read the
//     current state, and continue from its zxid.
//   - strata.ErrNoChangeLog: the route keeps no log.
//   - strata.ErrContract: the route is neither strong nor readonly, or another one begins below path.
//   - strata.ErrNoAuth: path itself is unreadable.
func Changes(ctx context.Context, t Tree, path string, after tiers.Zxid) iter.Seq2[Commit, error] {
	return func(yield func(Commit, error) bool) {
		const what = "read changes"
		if err := checkPath(what, path); err != nil {
			yield(Commit{}, err)
			return
		}
		if after < 0 {
			yield(Commit{}, opError(what, path, fmt.Errorf("%w: the cursor %d is negative",
				tiers.ErrBadArguments, after)))
			return
		}

		if err := yieldCommits(ctx, t.Tier(), path, after, yield); err != nil && ctx.Err() == nil {
			yield(Commit{}, opError(what, path, err))
		}
	}
}

// yieldCommits yields the commits after the cursor. It returns nil if the consumer has stopped.
func yieldCommits(
	ctx context.Context, t tiers.Tier, path string, cursor tiers.Zxid, yield func(Commit, error) bool,
) error {
	r := changelog.NewReader(t, path, cursor)
	defer r.Close()
	var closed <-chan struct{} // closing a node or an agent causes no watch event
	if entry := apptier.EntryOf(t); entry != nil {
		closed = entry.Node.Done()
	}

	var backoff retry.Backoff
	for ctx.Err() == nil {
		page, err := r.Read(ctx)
		if err == nil {
			commits := page.Commits
			if len(commits) == 0 && page.After > cursor {
				commits = []tiers.LoggedCommit{{Zxid: page.After}}
			}
			for i := range commits {
				cursor = commits[i].Zxid
				if ctx.Err() != nil || !yield(commitOf(&commits[i]), nil) {
					return nil
				}
			}
			backoff.Reset()
			err = r.Wait(ctx, closed)
		}
		if retry.Transient(err) {
			err = retry.Sleep(ctx, backoff.Next())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// commitOf returns a copy of c that the consumer owns.
func commitOf(c *tiers.LoggedCommit) Commit {
	znode := func(path string, s *tiers.LoggedState) Znode {
		if !s.Exists {
			return Znode{}
		}
		return Znode{Path: path, Value: bytes.Clone(s.Data), Stat: s.Stat}
	}
	commit := Commit{Zxid: c.Zxid, Hidden: c.Hidden, Changes: make([]Change, len(c.Changes))}
	for i := range c.Changes {
		x := &c.Changes[i]
		commit.Changes[i] = Change{x.Path, znode(x.Path, &x.Old), znode(x.Path, &x.New)}
	}
	return commit
}
