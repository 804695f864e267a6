package data

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// WithProgress returns a context that reports progress for large values. While Get or Put transfers
// a chunked value under this context, it calls f with the number of bytes transferred and the total
// size.
func WithProgress(ctx context.Context, f func(done, total int64)) context.Context {
	return large.WithProgress(ctx, f)
}

// OmitLarge makes [List] and [Txn.Get] skip the download of large (chunked) values, as [Watch] does.
// The Value of such a znode is nil, and its Stat.DataLength is the value's size.
func OmitLarge() Option { return func(o *options) { o.omitLarge = true } }

// omitLarge applies [OmitLarge] to z, whose Value is the znode's raw data.
func (z *Znode) omitLarge() {
	if _, is := large.Size(z.Path, z.Value); is {
		z.Value, z.Stat = nil, statOf(z.Path, &tiers.View{Data: z.Value, Stat: z.Stat})
	}
}

// maxLargeReads limits the attempts to read a large value that keeps being replaced during the
// read.
const maxLargeReads = 10

// getLarge implements Get for a znode whose data, in v, is the manifest of a large value.
func getLarge(
	ctx context.Context, t Tree, path string, v tiers.View,
) (value []byte, stat tiers.Stat, err error) {
	for attempt := 1; ; attempt++ {
		value, err = large.Read(ctx, t.Tier(), path, v.Data, value)
		if !errors.Is(err, large.ErrGone) || attempt == maxLargeReads {
			break
		}
		v, err = read(ctx, t, "get", tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
		if err != nil {
			return nil, tiers.Stat{}, err
		}
		v.Data = bytes.Clone(v.Data) // large.Read returns an ordinary value without copying it
	}
	if err != nil {
		return nil, tiers.Stat{}, opError("get", path, err)
	}
	return value, statOf(path, &v), nil
}

// loadValues replaces the raw data of each znode with a value that the caller owns. It fetches
// large values, whose chunks never change, so all values belong to the revision that was read.
func loadValues(ctx context.Context, t tiers.Tier, znodes []Znode) error {
	var total int64
	for i := range znodes {
		if size, is := large.Size(znodes[i].Path, znodes[i].Value); is {
			total += min(size, large.Most+1)
		}
		if total > large.Most {
			return fmt.Errorf("the large values total more than %d bytes: read them separately: %w",
				large.Most, tiers.ErrTooLarge)
		}
	}
	for i := range znodes {
		z := &znodes[i]
		if _, is := large.Size(z.Path, z.Value); !is {
			z.Value = bytes.Clone(z.Value)
			continue
		}
		value, err := large.Read(ctx, t, z.Path, z.Value, nil)
		if err != nil {
			return err
		}
		z.Value, z.Stat.DataLength = value, int32(len(value))
	}
	return nil
}

// statOf returns the znode's Stat. For a large value, DataLength is the length of the value rather
// than that of its manifest.
func statOf(path string, v *tiers.View) tiers.Stat {
	stat := v.Stat
	if size, is := large.Size(path, v.Data); is {
		stat.DataLength = int32(min(size, large.Most))
	}
	return stat
}

// putLarge writes a value in chunks after put has rejected it as too large for one transaction.
func putLarge(
	ctx context.Context, t tiers.Tier, path string, value []byte, c options, refused error,
) (tiers.Stat, error) {
	stat, err := large.Put(ctx, t, large.Write{
		Path: path, Value: value, Version: c.version, Missing: c.missing, Checks: c.checks,
		Refused: refused,
	})
	if err == nil {
		stat.DataLength = int32(len(value))
	}
	return stat, err
}
