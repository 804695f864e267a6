package config

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// A batch ends when it reaches one of these limits, because a member applies no write while it
// reads one. The bytes are those of the paths and of the expected data.
const (
	maxBatchParts = 1024
	maxBatchBytes = 1 << 20
)

// verifyWithQuorum checks that each captured value is still current.
func (g *Group) verifyWithQuorum(ctx context.Context, captures []capture) error {
	var missing, existing []*capture
	for i := range captures {
		if c := &captures[i]; c.known.isMissing() {
			missing = append(missing, c)
		} else {
			existing = append(existing, c)
		}
	}

	// Verify missing znodes first. A version that is still current has been so since its capture,
	// but a znode can be missing again, after a release and its rollback.
	v := quorumVerifier{tier: g.Tier(), batching: tiers.ReadsParts(g.Tier())}
	if err := v.verify(ctx, missing, tiers.WantStat); err != nil {
		return err
	}
	return v.verify(ctx, existing, tiers.WantStat)
}

// quorumVerifier compares captured values with their znodes, for one attempt of Snapshot.
//
// It reads values with the same identities in batches. These only save round trips: consistency
// does not depend on a batch showing one state. A batch can fail where single reads succeed, as
// under a rate limit that never admits all of its parts together. After any failure, the verifier
// therefore continues with single reads, and only those determine the error.
type quorumVerifier struct {
	tier     tiers.Tier
	batching bool
}

// verify reads the metadata or the data of the znodes, and checks that the captures match them.
func (v *quorumVerifier) verify(ctx context.Context, captures []*capture, want tiers.Want) error {
	var undecided []*capture // known.matches needs their data
	for _, batch := range splitIntoBatches(captures, want) {
		t := tiers.As(v.tier, batch[0].identities...)
		results := v.readBatch(ctx, t, batch, want)
		for i, c := range batch {
			var r tiers.PartResult
			if results != nil {
				r = results[i]
			} else {
				r.View, r.Err = t.Read(ctx, tiers.Query{Path: c.path, Want: want, Fresh: true})
			}

			older := r.Err == nil && c.known.stage.value == nil && r.View.Stat.Mzxid < c.known.at
			if older && want == tiers.WantStat {
				undecided = append(undecided, c)
			} else if err := c.source.verify(c, &r.View, r.Err); err != nil {
				return err
			}
		}
	}
	if len(undecided) == 0 {
		return nil
	}
	return v.verify(ctx, undecided, tiers.WantData)
}

// readBatch reads the znodes of batch with one request. It returns nil if they need single reads.
func (v *quorumVerifier) readBatch(
	ctx context.Context, t tiers.Tier, batch []*capture, want tiers.Want,
) []tiers.PartResult {
	if !v.batching || len(batch) == 1 {
		return nil
	}
	q := tiers.Query{Path: batch[0].path, Want: tiers.WantParts, Fresh: true}
	for _, c := range batch {
		q.Parts = append(q.Parts, tiers.Part{Path: c.path, Want: want})
	}
	ctx, cancel := withQuorumWait(ctx)
	defer cancel()
	view, err := t.Read(ctx, q)

	// A router reports the failure of a request in its parts, and a custom tier may return no
	// parts.
	if err != nil || len(view.Parts) != len(batch) || slices.ContainsFunc(view.Parts, hasFailed) {
		v.batching = false
		return nil
	}
	return view.Parts
}

func hasFailed(r tiers.PartResult) bool {
	return r.Err != nil && !errors.Is(r.Err, tiers.ErrNoNode)
}

// splitIntoBatches groups the captures that one request can read. A staged value is read
// separately.
func splitIntoBatches(captures []*capture, want tiers.Want) (batches [][]*capture) {
	type openBatch struct{ index, bytes int }
	byIdentities := make(map[string]*openBatch)
	for _, c := range captures {
		if c.known.stage.value != nil {
			batches = append(batches, []*capture{c})
			continue
		}

		key := fmt.Sprintf("%#v", c.identities)
		b := byIdentities[key]
		if b == nil || len(batches[b.index]) == maxBatchParts || b.bytes >= maxBatchBytes {
			b = &openBatch{index: len(batches)}
			byIdentities[key] = b
			batches = append(batches, nil)
		}
		batches[b.index] = append(batches[b.index], c)
		b.bytes += len(c.path)
		if want == tiers.WantData {
			b.bytes += len(c.known.data)
		}
	}
	return batches
}
