package sharding

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Update is a batch of znode changes that takes a local copy of a subtree from one consistent state
// to the next.
type Update struct {
	Reset   bool           // discard the previous state first
	Changes []tiers.Change // a later change of a path supersedes an earlier one
	Partial bool           // ACLs hide some znodes
	Fresh   time.Time      // the state includes all writes acknowledged before this time
}

// Follow calls apply with the state of the subtree at path, then with each change, and about twice
// a second in between. It needs no quorum, and resumes where it left off after a reconnect. It
// returns when apply reports done or an error, ctx is done, or a permanent error occurs.
//
// data.Watch cannot take its place: on a strong route, it needs a quorum for the initial state, and
// if ACLs hide a znode, it no longer delivers consistent states.
func Follow(
	ctx context.Context, t tiers.Tier, path string, apply func(Update) (done bool, err error),
) error {
	query := tiers.FeedQuery{Path: path}
	var attempts retry.Attempts
	for {
		feed, err := tiers.FeedOf(t, query)
		if err == nil {
			for {
				var u Update
				var at tiers.Position
				if u, at, err = next(ctx, feed); at == nil {
					break
				}
				u.Reset = u.Reset || query.From == nil
				query.From = at
				if done, err := apply(u); done || err != nil {
					feed.Close()
					return err
				}
				attempts.Reset()
			}
			feed.Close()
		} else if !retry.Transient(err) {
			return err
		}
		if err := attempts.Wait(ctx, err); err != nil {
			return err
		}
	}
}

// next reads batches of changes from the feed until they form a consistent update. It returns a nil
// position if the feed has failed; whatever the cause, the caller can then open a new feed.
func next(ctx context.Context, feed tiers.Feed) (Update, tiers.Position, error) {
	var u Update
	for {
		b, err := feed.Next(ctx)
		if err != nil {
			return Update{}, nil, err
		}
		if b.RenewAll {
			u = Update{Reset: true}
		}
		u.Changes = append(u.Changes, b.Changes...)
		if b.Complete {
			u.Partial, u.Fresh = !b.Whole, b.Fresh
			return u, b.At, nil
		}
	}
}
