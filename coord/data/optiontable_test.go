package data_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// The expected results are those of the table in the comment of data.Option.
func TestOperationsAcceptOnlyTheirOwnOptions(t *testing.T) {
	options := map[string]data.Option{
		"IfVersion": data.IfVersion(0), "IfMzxid": data.IfMzxid(1), "IfCzxid": data.IfCzxid(1),
		"IfMissing": data.IfMissing(), "TTL": data.TTL(time.Hour), "Sequential": data.Sequential(),
		"WithValues": data.WithValues(), "From": data.From(""), "MissingOK": data.MissingOK(),
		"Recursive": data.Recursive(), "OnFresh": data.OnFresh(func(time.Time) {}),
		"OmitLarge": data.OmitLarge(),
	}
	onStrong(t, func(t *testing.T, tr *tree) {
		const comparisons = "IfVersion IfMzxid IfCzxid "
		ctx := t.Context()
		commit := func(txn *data.Txn) error {
			_, err := txn.Commit(ctx, tr)
			return err
		}
		for name, c := range map[string]struct {
			accepts string
			call    func(data.Option) error
		}{
			"Put": {comparisons + "IfMissing TTL", func(o data.Option) error {
				_, err := data.Put(ctx, tr, "/a", nil, o)
				return err
			}},
			"Create": {"Sequential TTL", func(o data.Option) error {
				_, _, err := data.Create(ctx, tr, "/a", nil, o)
				return err
			}},
			"Delete": {comparisons + "MissingOK Recursive", func(o data.Option) error {
				return data.Delete(ctx, tr, "/a", o)
			}},
			"List": {"WithValues From OmitLarge", func(o data.Option) error {
				return firstError(data.List(ctx, tr, "/a", o))
			}},
			"Watch": {"Recursive OnFresh", func(o data.Option) error {
				return firstError(data.Watch(ctx, tr, "/a", o))
			}},
			"Txn.Put": {comparisons + "IfMissing TTL", func(o data.Option) error {
				return commit(new(data.Txn).Put("/a", nil, o))
			}},
			"Txn.Create": {"Sequential TTL", func(o data.Option) error {
				return commit(new(data.Txn).Create("/a", nil, o))
			}},
			"Txn.Delete": {comparisons + "MissingOK", func(o data.Option) error {
				return commit(new(data.Txn).Delete("/a", o))
			}},
			"Txn.Get": {"OmitLarge", func(o data.Option) error {
				return commit(new(data.Txn).Get("/a", o))
			}},
			"Txn.Check": {comparisons + "IfMissing", func(o data.Option) error {
				return commit(new(data.Txn).Check("/a", o))
			}},
		} {
			for option, o := range options {
				err, want := c.call(o), slices.Contains(strings.Fields(c.accepts), option)
				if accepted := !errors.Is(err, tiers.ErrBadArguments); accepted != want {
					t.Errorf("%s with %s = %v, want accepted = %t", name, option, err, want)
				}
			}
		}
	})
}

// firstError returns the error of the first element of seq, if it has one.
func firstError[T any](seq func(func(T, error) bool)) error {
	for _, err := range seq {
		return err
	}
	return nil
}

func TestWritesSendTTLInWholeMillisecondsWithinItsRange(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		var sent time.Duration
		node := memNode{&interceptor{tr.memory, func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
			sent = txn.Ops[len(txn.Ops)-1].TTL
			return tr.Submit(ctx, txn)
		}}}
		for ttl, want := range map[time.Duration]time.Duration{ // 0 if the TTL is invalid
			-1: 0, 0: 0, 1: time.Millisecond, time.Second: time.Second,
			time.Second + 1: 1001 * time.Millisecond, tiers.MaxTTL: tiers.MaxTTL, tiers.MaxTTL + 1: 0,
		} {
			sent = 0
			_, err := data.Put(t.Context(), node, "/a", nil, data.TTL(ttl))
			if sent != want || errors.Is(err, tiers.ErrBadArguments) != (want == 0) {
				t.Errorf("Put with a TTL of %v = %v and sent %v, want %v", ttl, err, sent, want)
			}
		}
	})
}
