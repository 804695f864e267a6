// Package changes applies every change of a directory exactly once, through crashes of its
// consumer. docs/data.md shows this code.
//
//	go test -tags integration ./examples/changes
package changes

import (
	"context"
	"strconv"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// The cursor and the results must be outside the consumed directory.
const jobsPath, cursorPath = "/sched/jobs", "/sched/audit-cursor"

// Start makes the consumer begin after the current state, which it returns.
func Start(ctx context.Context, client strata.Client) (data.Subtree, error) {
	jobs, err := data.GetSubtree(ctx, client, jobsPath)
	if err == nil {
		_, err = data.Put(ctx, client, cursorPath, []byte(jobs.Zxid.String()))
	}
	return jobs, err
}

// Consume lets handle add the results of each change to a transaction, which also stores the cursor.
func Consume(ctx context.Context, client strata.Client, held data.Lock, handle func(*data.Txn, data.Change)) error {
	value, _, err := data.Get(ctx, client, cursorPath)
	if err != nil {
		return err
	}
	stored, err := strconv.ParseInt(string(value), 0, 64)
	if err != nil {
		return err
	}
	for commit, err := range data.Changes(ctx, client, jobsPath, tiers.Zxid(stored)) {
		if err != nil {
			return err
		}
		// Storing the cursor is a commit too, so an idle consumer stores only real progress.
		if len(commit.Changes) == 0 && int64(commit.Zxid) < stored+100 {
			continue
		}
		txn := new(data.Txn).Guard(held).Put(cursorPath, []byte(commit.Zxid.String()))
		for _, change := range commit.Changes {
			handle(txn, change)
		}
		if _, err := txn.Commit(ctx, client); err != nil {
			return err
		}
		stored = int64(commit.Zxid)
	}
	return ctx.Err()
}
