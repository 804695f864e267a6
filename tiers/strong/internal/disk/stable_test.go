package disk

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

func newDisk(leads bool) *Disk {
	return New(time.Second, slog.New(slog.DiscardHandler), func(time.Duration) bool { return leads })
}

// hookedStable calls before ahead of each write, and fails the write if it returns an error.
type hookedStable struct {
	raft.StableStore
	before func(key string) error
}

func (s hookedStable) Set(key, value []byte) error {
	if err := s.before(string(key)); err != nil {
		return err
	}
	return s.StableStore.Set(key, value)
}

func (s hookedStable) SetUint64(key []byte, value uint64) error {
	if err := s.before(string(key)); err != nil {
		return err
	}
	return s.StableStore.SetUint64(key, value)
}

// voter is a hashicorp/raft instance without a configuration, which votes but never campaigns.
type voter struct {
	*raft.Raft
	client *raft.InmemTransport
}

func startVoter(t *testing.T, log raft.LogStore, stable raft.StableStore) voter {
	t.Helper()
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.LogOutput = "voter", io.Discard
	_, server := raft.NewInmemTransport("voter")
	_, client := raft.NewInmemTransport("client")
	client.Connect("voter", server)
	r, err := raft.NewRaft(cfg, new(raft.MockFSM), log, stable, raft.NewInmemSnapshotStore(), server)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Shutdown().Error() })
	return voter{r, client}
}

// grants reports whether the voter votes for a candidate whose log ends with entry 1 of logTerm.
func (v voter) grants(candidate string, term, logTerm uint64) bool {
	var resp raft.RequestVoteResponse
	err := v.client.RequestVote("voter", "voter", &raft.RequestVoteRequest{
		ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte(candidate),
		Term: term, LastLogIndex: 1, LastLogTerm: logTerm,
	}, &resp)
	return err == nil && resp.Granted
}

// Stable and the campaign guard recognize these keys, and take a vote's term from the first.
func TestRaftContractStoresTermBeforeVote(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var keys []string
		v := startVoter(t, raft.NewInmemStore(),
			hookedStable{raft.NewInmemStore(), func(key string) error {
				keys = append(keys, key)
				return nil
			}})
		keys = nil
		want := []string{storage.TermKey, storage.VoteTermKey, storage.VoteCandidateKey}
		if granted := v.grants("a", 2, 1); !granted || !slices.Equal(keys, want) {
			t.Errorf("granted = %v after writing %v, want true after writing %v", granted, keys, want)
		}
	})
}

// The transport relies on this to filter a snapshot against the entries that Raft has stored.
func TestRaftContractHandlesOneRPCAtATime(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		stalled, resume := false, make(chan struct{})
		v := startVoter(t, raft.NewInmemStore(), hookedStable{raft.NewInmemStore(), func(string) error {
			if stalled {
				<-resume
			}
			return nil
		}})
		stalled = true
		go v.grants("a", 2, 1)
		synctest.Wait()
		done := make(chan error, 1)
		var resp raft.AppendEntriesResponse
		go func() {
			barrier := &raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax}
			done <- v.client.AppendEntries("voter", "voter", barrier, &resp)
		}()
		if synctest.Wait(); len(done) > 0 {
			t.Error("Raft handled a second RPC during the first")
		}
		close(resume)
		if err := <-done; err != nil || resp.Success || resp.Term != 2 {
			t.Errorf("request with term 0 = %+v, %v, want a rejection in term 2", resp, err)
		}
	})
}

func TestInterruptedVoteIsNotGrantedToPreviousCandidate(t *testing.T) {
	for completed := range 4 {
		t.Run(fmt.Sprint("crash after write ", completed), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				log, store, left := raft.NewInmemStore(), raft.NewInmemStore(), 100
				if err := log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}); err != nil {
					t.Fatal(err)
				}
				d := newDisk(false)
				v := startVoter(t, log, Stable{StableStore: hookedStable{store, func(string) error {
					if left--; left < 0 {
						return syscall.EIO
					}
					return nil
				}}, Disk: d})
				if !v.grants("stale", 2, 1) {
					t.Fatal("the first vote was refused")
				}
				left = completed
				v.grants("current", 4, 3)
				d.Close()
				if err := v.Shutdown().Error(); err != nil {
					t.Fatal(err)
				}

				// The voter has an entry of term 3, which the first candidate lacks.
				if err := log.StoreLog(&raft.Log{Index: 1, Term: 3, Type: raft.LogNoop}); err != nil {
					t.Fatal(err)
				}
				v = startVoter(t, log, Stable{StableStore: store, Disk: newDisk(false)})
				if v.grants("stale", 4, 1) {
					t.Error("a candidate with an outdated log got the vote")
				}
				if !v.grants("current", 4, 3) {
					t.Error("the up-to-date candidate did not get the vote")
				}
				// Earlier releases read the vote from Raft's own keys.
				term, _ := store.GetUint64([]byte("LastVoteTerm"))
				if candidate, _ := store.Get([]byte("LastVoteCand")); term != 4 ||
					string(candidate) != "current" {
					t.Errorf("stored vote = %q in term %d, want current in term 4", candidate, term)
				}
			})
		})
	}
}

func TestStableHaltsOnInvariantViolation(t *testing.T) {
	setTerm := func(s Stable, term uint64) error { return s.SetUint64([]byte(storage.TermKey), term) }
	vote := func(s Stable, term uint64, candidate string) error {
		if err := s.SetUint64([]byte(storage.VoteTermKey), term); err != nil {
			return err
		}
		return s.Set([]byte(storage.VoteCandidateKey), []byte(candidate))
	}
	for name, write := range map[string]func(Stable) error{
		"lower term":              func(s Stable) error { return setTerm(s, 4) },
		"second vote":             func(s Stable) error { return vote(s, 5, "b") },
		"vote in an old term":     func(s Stable) error { return vote(s, 4, "b") },
		"vote in an unsaved term": func(s Stable) error { return vote(s, 6, "b") },
	} {
		t.Run(name, func(t *testing.T) {
			s := Stable{StableStore: raft.NewInmemStore(), Disk: newDisk(false)}
			if err := errors.Join(setTerm(s, 5), vote(s, 5, "a"), vote(s, 5, "a"),
				setTerm(s, 5)); err != nil {
				t.Fatal(err)
			}
			_ = write(s)
			if err := s.Disk.Damage(); !errors.Is(err, ErrInvariant) {
				t.Errorf("Damage() = %v, want ErrInvariant", err)
			}
			if err := errors.Join(setTerm(s, 7), vote(s, 7, "c")); err == nil {
				t.Error("a halted member stored a vote")
			}
			term, _ := s.GetUint64([]byte(storage.TermKey))
			if candidate, _ := s.Get([]byte(storage.VoteCandidateKey)); term != 5 ||
				string(candidate) != "a" {
				t.Errorf("stored term and vote = %d, %q, want 5, a", term, candidate)
			}
		})
	}
}

func TestRepairTermRaisesStoredTermToThatOfVoteOrLog(t *testing.T) {
	for _, tc := range []struct{ term, vote, log, want uint64 }{
		{0, 0, 0, 0}, {5, 5, 4, 5}, {4, 5, 4, 5}, {4, 3, 6, 6},
	} {
		store := raft.NewInmemStore()
		if err := errors.Join(
			store.SetUint64([]byte(storage.TermKey), tc.term),
			store.SetUint64([]byte(storage.VoteTermKey), tc.vote),
			Stable{StableStore: store, Disk: newDisk(false)}.RepairTerm(tc.log),
		); err != nil {
			t.Fatal(err)
		}
		if got, _ := store.GetUint64([]byte(storage.TermKey)); got != tc.want {
			t.Errorf("%+v: term = %d, want %d", tc, got, tc.want)
		}
	}
}
