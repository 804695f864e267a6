package lease

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestCheckpointAdmitsOnlyClientsThatItCovers(t *testing.T) {
	// The sessions 1 to maxCheckpointEnded + 2 end in descending order, one at each zxid from 100.
	const first, last, owner, other = maxCheckpointEnded + 2, 1, 9001, 9002
	c := NewCheckpointer(new(Checkpoint), 50)
	for id := tiers.SessionID(first); id >= last; id-- {
		c.End([]tiers.SessionID{id}, tiers.Zxid(100+first-id))
	}
	saved := c.Checkpoint(8000, []tiers.SessionID{9005, 9004, 9003, owner})
	if len(saved.Ended) != maxCheckpointEnded {
		t.Errorf("the checkpoint lists %d ended sessions, want %d", len(saved.Ended), maxCheckpointEnded)
	}
	restarted := NewCheckpointer(saved, 8000)
	for name, checkpoint := range map[string]*Checkpoint{
		"saved": saved, "after a restart": restarted.Checkpoint(8000, saved.Owners),
	} {
		for _, x := range []struct {
			name string
			id   tiers.SessionID
			seen tiers.Zxid
			want time.Time
		}{
			{"owner", owner, 8000, Unconfirmed()},
			{"at the checkpoint", other, 8000, time.Time{}},
			{"ahead of the checkpoint", other, 8001, Unknown()},
			{"at the last discarded end", other, 101, time.Time{}},
			{"discarded before it learned of its end", first - 1, 100, Unknown()},
			{"oldest listed end", first - 2, 101, Unknown()},
			{"newest listed end", last, 101, Unknown()},
		} {
			if got := checkpoint.Deadline(x.id, x.seen); !got.Equal(x.want) {
				t.Errorf("%s, %s: Deadline() = %v, want %v", name, x.name, got, x.want)
			}
		}
	}
}

func TestLedgerKeepsLatestConclusiveRecord(t *testing.T) {
	now := time.Unix(1e9, 0)
	none, running := time.Time{}, now.Add(time.Second)
	l := NewLedger(nil, now)
	if got := l.Deadline(1, 0); !IsUnknown(got) {
		t.Errorf("Deadline() without a record = %v, want unknown", got)
	}
	for _, x := range []struct {
		name     string
		sent     tiers.Zxid
		deadline time.Time
		changed  bool
		covered  tiers.Zxid // the highest zxid that the record covers
		owns     bool
	}{
		{"first record", 10, none, true, 10, false},
		{"same record", 10, none, false, 10, false},
		{"unknown deadline", 11, Unknown(), false, 10, false},
		{"lock", 12, running, true, 12, true},
		{"outdated record", 11, none, false, 12, true},
		{"release at the same zxid", 12, none, true, 12, false},
	} {
		if changed := l.Record(1, x.sent, x.deadline, now); changed != x.changed {
			t.Errorf("%s: Record() = %t, want %t", x.name, changed, x.changed)
		}
		want := []time.Time{none, Unknown()}
		if x.owns {
			want = []time.Time{Unconfirmed(), Unconfirmed()}
		}
		for ahead := range want {
			seen := x.covered + tiers.Zxid(ahead)
			for _, ledger := range []Ledger{l, NewLedger(l.Records(), now)} {
				if got := ledger.Deadline(1, seen); !got.Equal(want[ahead]) {
					t.Errorf("%s: Deadline(seen %d) = %v, want %v", x.name, seen, got, want[ahead])
				}
			}
		}
	}
	l.Record(2, 5, none, now)
	l.Record(1, 12, none, now.Add(time.Minute))
	l.Prune(now.Add(time.Minute))
	if got := l.Records(); len(got) != 1 || got[0].Session != 1 {
		t.Errorf("records after Prune = %+v, want only that of session 1", got)
	}
}
