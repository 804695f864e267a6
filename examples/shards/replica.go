package main

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// replica is one copy of a shard, in memory.
type replica struct {
	ref    replicaRef
	writes chan write // received while this instance is the shard's primary

	mu         sync.Mutex
	token, seq int64 // of the latest message
	values     map[string]string
}

// replicaRef identifies a replica. The ID changes whenever an instance loads the shard, so that an
// empty replica is never mistaken for the one that was there before a crash.
type replicaRef struct{ Addr, ID string }

// message is a request from a shard's primary to a replica.
type message struct {
	Shard      int
	ID         string // of the replica; a snapshot applies to any
	Token, Seq int64  // the primary's fencing token, and the message's number under that token

	Values   map[string]string // the values to store
	Snapshot bool              // Values replaces the replica's contents
	Fetch    bool              // the reply includes the replica's contents
}

type reply struct {
	ID     string
	Values map[string]string
}

// runReplica is the Replica callback. It holds a replica until ctx is done, and reports it as
// loaded once the primary has filled it and added it to the in-sync set.
func (s *server) runReplica(ctx context.Context, n int, ready func()) {
	r := &replica{ref: replicaRef{s.addr, rand.Text()}, writes: make(chan write),
		values: map[string]string{}}
	s.replicas[n].Store(r)
	defer s.replicas[n].CompareAndSwap(r, nil)
	for {
		set, err := readInSync(ctx, s.node, n)
		if err == nil && (len(set) == 0 || slices.Contains(set, r.ref)) {
			break
		}
		if !sleep(ctx, 250*time.Millisecond) {
			return
		}
	}
	ready()
	<-ctx.Done()
}

// apply executes a message, unless the replica has seen a newer message or a newer primary.
func (r *replica) apply(m message) (reply, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.Token < r.token || m.Token == r.token && m.Seq < r.seq {
		return reply{}, errors.New("the message is outdated")
	}
	if m.Snapshot {
		clear(r.values)
	} else if m.ID != r.ref.ID {
		return reply{}, errors.New("the replica has been unloaded")
	}
	r.token, r.seq = m.Token, m.Seq
	maps.Copy(r.values, m.Values)
	if m.Fetch {
		return reply{r.ref.ID, maps.Clone(r.values)}, nil
	}
	return reply{ID: r.ref.ID}, nil
}

func (r *replica) get(key string) (value string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	value, ok = r.values[key]
	return value, ok
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
