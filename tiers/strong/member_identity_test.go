package strong

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
)

// Without a quorum, a member trusts a cluster key only if its log proves that the key was
// committed.
func TestProvenKeyRequiresEvidenceOfCommit(t *testing.T) {
	entries := map[rune]*tree.Entry{
		'k': {TermStart: &tree.TermStart{Member: "a"}, Key: []byte("key")},
		'l': {TermStart: &tree.TermStart{Member: "b"}, Key: []byte("later")},
		's': {TermStart: &tree.TermStart{Member: "b"}},
		'r': {Register: &tree.Registration{Name: "a"}},
		't': {Batches: []tree.Batch{{Origin: tree.Origin{Member: 1}, First: 1}}},
	}
	for text, want := range map[string]string{
		"": "", "c": "", "ck": "", "ckr": "", "ckt": "", "crkt": "", "crkrt": "",
		"ckrt": "key", "ckrst": "key", "cksrrtt": "key", "cklrt": "key",
	} {
		log := raft.NewInmemStore()
		for i, kind := range text {
			l := &raft.Log{Index: uint64(i + 1), Term: 1, Type: raft.LogCommand}
			if kind == 'c' {
				l.Type = raft.LogConfiguration
			} else {
				l.Data = tree.AppendEntry(nil, entries[kind])
			}
			if err := log.StoreLog(l); err != nil {
				t.Fatal(err)
			}
		}
		if got := string(provenKey(log)); got != want {
			t.Errorf("provenKey(%s) = %q, want %q", strings.ToUpper(text), got, want)
		}
	}
}
