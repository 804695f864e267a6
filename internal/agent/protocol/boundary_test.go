package protocol

import (
	"cmp"
	"reflect"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/boundary"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const boundarySeeds = 100

// transmit encodes a record and returns its decoding.
func transmit[T any](t *testing.T, record *T) *T {
	t.Helper()
	b, err := wire.Append(nil, record)
	got := new(T)
	if err := cmp.Or(err, wire.Unmarshal(b, got)); err != nil {
		t.Fatalf("transmit %T = %v, want nil", record, err)
	}
	return got
}

func expectEqual(t *testing.T, seed uint64, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("seed %d: decoded %T = %+v, want %+v", seed, want, got, want)
	}
}

func checkRecordAtLimits[T any](t *testing.T) {
	t.Helper()
	for seed := range uint64(boundarySeeds) {
		want := boundary.Fill[T](boundary.New(seed))
		expectEqual(t, seed, transmit(t, want), want)
	}
}

func TestRecordsDecodeAtLimits(t *testing.T) {
	checkRecordAtLimits[Hello](t)
	checkRecordAtLimits[Welcome](t)
	checkRecordAtLimits[Topology](t)
	checkRecordAtLimits[Query](t)
	checkRecordAtLimits[Txn](t)
	checkRecordAtLimits[Event](t)
	checkRecordAtLimits[Outcome](t)
	checkRecordAtLimits[OutcomeQuery](t)
	checkRecordAtLimits[FeedQuery](t)
	checkRecordAtLimits[UnchangedFeeds](t)
	checkRecordAtLimits[ClockResponse](t)
}

// Package wire limits how much memory a list of nearly empty records may expand to.
func TestLongListsOfEmptyRecordsDecode(t *testing.T) {
	const n = 5000
	transmit(t, &Txn{Ops: make([]Op, n), Caller: make([]Identity, n)})
	transmit(t, &Batch{Changes: make([]tiers.Change, n)})
	transmit(t, &Response{Results: make([]tiers.Result, n), View: tiers.View{
		Children: make([]string, n), ACL: make([]tiers.ACL, n), History: make([]tiers.Revision, n),
		Parts: make([]tiers.PartResult, n), Losses: make([]tiers.Loss, n),
	}})
	transmit(t, new(make(UnchangedFeeds, n)))
}

func TestConversionsKeepCountersAtLimits(t *testing.T) {
	for seed := range longtest.PickQuick[uint64](boundarySeeds/4, boundarySeeds) {
		s := boundary.New(seed)

		op := boundary.Fill[tiers.Op](s)
		op.Timeout, op.Expired = 0, false // sessions have requests of their own
		op.AutoCreate.Levels = min(op.AutoCreate.Levels, tiers.MaxDepth)
		txn := new(EncodeTxn(&tiers.Txn{Ops: []tiers.Op{*op}}))
		expectEqual(t, seed, &transmit(t, txn).Decode(nil).Ops[0], op)

		receipt := boundary.Fill[tiers.Receipt](s)
		view := &receipt.View
		view.Unchecked, view.Losses, view.Parts = false, nil, nil
		view.HasTTL = false // only parts have it
		for i := range view.History {
			view.History[i].Time = time.UnixMilli(s.Int64())
		}
		got, err := transmit(t, new(EncodeResponse(receipt, nil))).Decode()
		expectEqual(t, seed, err, nil)
		expectEqual(t, seed, &got, receipt)

		change := boundary.Fill[tiers.Change](s)
		change.Deleted, change.ACL = false, tiers.OpenACL
		var batch Batch
		err = wire.Unmarshal(EncodeBatch(&tiers.Batch{Changes: []tiers.Change{*change}}), &batch)
		expectEqual(t, seed, err, nil)
		expectEqual(t, seed, &batch.Decode().Changes[0], change)
	}
}
