package tree

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// applyRequest applies a write of session 9. The nth write happens at second n.
func applyRequest(tr *Tree, id tiers.RequestID) error {
	_, n := tr.Last(1)
	_, err := tr.Apply(int64(n+1)*1000, Origin{1, 1}, n+1, &tiers.Txn{
		Session: 9, Request: id, Ops: []tiers.Op{createOp("/n-", tiers.PersistentSequential)},
	})
	return err
}

func restartedEpoch() requestid.Epoch {
	s := requestid.Resumed()
	s.Observe(1)
	return s.Epoch()
}

func TestOutcomeOfDetectsReusedXids(t *testing.T) {
	type ids = []tiers.RequestID
	first, resumed := requestid.Epoch(0).Qualify, requestid.Epoch(5).Qualify
	restarted := restartedEpoch().Qualify
	for name, tc := range map[string]struct {
		writes ids
		query  tiers.RequestID
		sentMs int64
		want   tiers.Fate
	}{
		"through an agent":         {ids{first(1)}, 1, 0, tiers.FateApplied},
		"xids continue":            {ids{1, resumed(2), 3}, 2, 0, tiers.FateApplied},
		"plain xid reused":         {ids{1, 1}, 1, 0, tiers.FateAmbiguous},
		"xid reused":               {ids{first(1), resumed(1)}, 1, 0, tiers.FateAmbiguous},
		"second use may be lost":   {ids{1, 2, restarted(1)}, 2, 0, tiers.FateAmbiguous},
		"first use may be lost":    {ids{1, restarted(2)}, 2, 0, tiers.FateAmbiguous},
		"match is too old":         {ids{1}, 1, 1500, tiers.FateAmbiguous},
		"restart precedes sent":    {ids{2, restarted(1), restarted(2)}, 2, 2500, tiers.FateApplied},
		"only an older connection": {ids{2, restarted(1)}, 2, 2500, tiers.FateOpen},
		"xid not yet reused":       {ids{1, restarted(1)}, 2, 0, tiers.FateAmbiguous},
		"exact ID":                 {ids{1, resumed(1)}, resumed(1), 0, tiers.FateApplied},
		"exact ID is absent":       {ids{1, first(1)}, resumed(1), 0, tiers.FateOpen},
	} {
		t.Run(name, func(t *testing.T) {
			tr := New()
			for _, id := range tc.writes {
				if err := applyRequest(tr, id); err != nil {
					t.Fatal(err)
				}
			}
			var sent time.Time
			if tc.sentMs != 0 {
				sent = time.UnixMilli(tc.sentMs)
			}
			if o := restored(t, tr).OutcomeOf(9, tc.query, sent); o.Fate != tc.want {
				t.Errorf("fate = %v, want %v", o.Fate, tc.want)
			}
		})
	}
}

// Once an xid is sealed (declared never applied), all retries of that request are rejected. A later
// connection may reuse the xid, which makes its outcome ambiguous.
func TestSealByXidCoversRetriesButNotLaterConnections(t *testing.T) {
	tr, epoch := New(), requestid.Epoch(5)
	if err := applyRequest(tr, epoch.Qualify(1)); err != nil {
		t.Fatal(err)
	}
	_, seals := tr.FindRequest(9, 2, time.Time{})
	tr.Seal(seals)
	for _, id := range append(epoch.Attempts(2), 2) {
		if err := applyRequest(tr, id); !errors.Is(err, tiers.ErrSealed) {
			t.Errorf("write %#x: %v, want ErrSealed", id, err)
		}
		if o := tr.OutcomeOf(9, 2, time.Time{}); o.Fate != tiers.FateNever {
			t.Errorf("fate after %#x = %v, want never", id, o.Fate)
		}
	}
	if err := applyRequest(tr, restartedEpoch().Qualify(2)); err != nil {
		t.Errorf("write on a later connection: %v", err)
	}
	if o := tr.OutcomeOf(9, 2, time.Time{}); o.Fate != tiers.FateAmbiguous {
		t.Errorf("fate after reuse = %v, want ambiguous", o.Fate)
	}
}
