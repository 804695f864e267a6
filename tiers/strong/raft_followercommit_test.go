package strong

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// A follower stores an entry of one leader, which the next leader has replaced in its own log.
func TestCommitNotificationCommitsNoEntryOfAnotherLeader(t *testing.T) {
	for name, test := range map[string]struct {
		entryTerm uint64 // the term of the follower's entry, relative to the first one
		ahead     uint64 // the distance from that entry to the committed one
		want      bool
	}{
		"same entry":                      {2, 0, true},
		"earlier entry of the leader":     {2, 1, true},
		"replaced entry":                  {1, 0, false},
		"replaced entry before the index": {1, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			runWithIsolatedVoter(t, func(t *testing.T, _ *cluster, follower, _, next *member) {
				term, index := follower.tier.currentTerm(), follower.tier.lastIndex()+1
				entry := next.raftHeartbeat(term + test.entryTerm)
				entry.PrevLogTerm, entry.PrevLogEntry = term, index-1
				entry.Entries = []*raft.Log{{Index: index, Term: entry.Term, Type: raft.LogNoop}}
				follower.tell(t, entry)
				follower.tell(t, next.raftHeartbeat(term+2))
				n := notification{
					leader: next.name, address: next.address(),
					term: term + 2, commitTerm: term + 2, commitIndex: index + test.ahead,
				}
				if err := follower.tier.notifier.handle(n.append(nil)); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				if got := follower.tier.commitIndex() >= index; got != test.want {
					t.Errorf("the follower has committed its entry = %v, want %v", got, test.want)
				}
			})
		})
	}
}

// Raft would reject a request that starts before the follower's log. Trimming it must neither drop
// an entry that is not applied, nor skip the check of a previous entry that does not match.
func TestAppendBeforeLogIsTrimmedToUnappliedEntries(t *testing.T) {
	runWithIsolatedVoter(t, func(t *testing.T, _ *cluster, follower, _, _ *member) {
		term, applied := follower.tier.currentTerm(), follower.tier.applied.load()
		type request struct{ prev, prevTerm, entries uint64 }
		for name, test := range map[string]struct{ sent, want request }{
			"only applied entries":    {request{applied - 2, term, 1}, request{0, 0, 0}},
			"up to the applied entry": {request{applied - 2, term, 2}, request{0, 0, 0}},
			"two new entries":         {request{applied - 2, term, 4}, request{0, 0, 2}},
			"only new entries":        {request{applied, term, 2}, request{0, 0, 2}},
			"another previous term":   {request{applied, term + 1, 2}, request{applied, term + 1, 2}},
			"another applied entry":   {request{applied - 2, term + 1, 3}, request{applied, term + 1, 1}},
		} {
			m := &raft.AppendEntriesRequest{PrevLogEntry: test.sent.prev, PrevLogTerm: test.sent.prevTerm}
			for i := range test.sent.entries {
				m.Entries = append(m.Entries, &raft.Log{Index: m.PrevLogEntry + 1 + i, Term: m.PrevLogTerm})
			}
			follower.tier.rpcFilter.skipApplied(m, applied)
			if got := (request{m.PrevLogEntry, m.PrevLogTerm, uint64(len(m.Entries))}); got != test.want {
				t.Errorf("%s: skipApplied(%+v) = %+v, want %+v", name, test.sent, got, test.want)
			}
			if len(m.Entries) > 0 && m.Entries[0].Index != applied+1 {
				t.Errorf("%s: first entry = %d, want %d", name, m.Entries[0].Index, applied+1)
			}
		}
	})
}
