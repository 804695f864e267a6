// Package outbox delivers every change of a znode to a consumer, which a watch does not.
// docs/data.md shows this code.
//
//	go test -tags integration ./examples/outbox
package outbox

import (
	"context"
	"errors"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
)

// Publish writes a value and its entry in the outbox atomically.
func Publish(ctx context.Context, client strata.Client, path string, value []byte) error {
	var txn data.Txn
	txn.Put(path, value)
	txn.Create("/outbox/change-", []byte(path+"\n"+string(value)), data.Sequential())
	_, err := txn.Commit(ctx, client)
	return err
}

// Consume handles the entries in order, until ctx is done or a step fails.
func Consume(ctx context.Context, client strata.Client, handle func(data.Znode) error) error {
	for event, err := range data.Watch(ctx, client, "/outbox") {
		if err != nil {
			return err
		}
		if !event.Last {
			continue
		}
		for entry, err := range data.List(ctx, client, "/outbox", data.WithValues()) {
			if errors.Is(err, strata.ErrNoNode) { // nothing has been published yet
				break
			} else if err != nil {
				return err
			}
			if err := handle(entry); err != nil {
				return err
			}
			if err := data.Delete(ctx, client, entry.Path, data.MissingOK()); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}
