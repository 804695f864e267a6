package changesearch

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// loop calls step on node i repeatedly while the clients are active, and through restarts.
func (s *search) loop(i int, step func(ctx context.Context, r *rand.Rand, i int)) {
	r := rand.New(rand.NewPCG(s.rand.Uint64(), 0))
	s.Go(i, func(ctx context.Context) {
		for retry.Sleep(ctx, time.Duration(r.Int64N(int64(time.Second)))) == nil {
			if s.busy.Add(1); s.active.Load() {
				ctx, cancel := context.WithTimeout(ctx, time.Duration(1+r.IntN(20))*time.Second)
				step(ctx, r, i)
				cancel()
			}
			s.busy.Add(-1)
		}
	})
}

// write attempts one random transaction at node i.
func (s *search) write(ctx context.Context, r *rand.Rand, i int) {
	w := &write{id: fmt.Sprint(s.writeIDs.Add(1)), started: time.Now()}
	key := func() string { return pick(r, routes...) + pick(r, "/a/", "/b/", "/b/") + pick(r, "x", "y", "z") }
	var tree data.Tree = s.client(i)
	txn, own := new(data.Txn).Create(journal+w.id, nil), key()+w.id
	switch r.IntN(8) {
	case 0:
		path := pick(r, key(), pick(r, routes...)+"/b")
		w.ops = []op{{kind: pick(r, "hide", "show", "show"), path: path}}
	case 1:
		w.ops = []op{{"put", own, ""}, {"ttl", own + "/t", w.id}}
	case 2:
		session, err := s.client(i).NewSession(ctx, 5*time.Second)
		if err != nil {
			return
		}
		defer session.Close(ctx) // if that fails, the session expires
		tree = session
		w.ops = []op{{"put", own, ""}, {"ephemeral", own + "/e", w.id}, {"ephemeral", own + "/f", w.id}}
	default:
		for range 1 + r.IntN(4) {
			w.ops = append(w.ops, op{pick(r, "put", "put", "delete"), key(), w.id + strings.Repeat(".", r.IntN(1000))})
		}
	}

	commit := func() error { _, err := txn.Commit(ctx, tree); return err }
	for _, o := range w.ops {
		switch o.kind {
		case "put":
			txn.Put(o.path, []byte(o.value))
		case "delete":
			txn.Delete(o.path, data.MissingOK())
		case "ttl":
			txn.Create(o.path, []byte(o.value), data.TTL(time.Duration(1+r.IntN(5))*time.Second))
		case "ephemeral":
			txn.CreateEphemeral(o.path, []byte(o.value))
		default:
			commit = func() error { return setACL(ctx, tree, w.id, o) }
		}
	}
	w.acknowledged = commit() == nil
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes = append(s.writes, w)
}

// setACL commits o, which revokes or grants only the permission to read.
func setACL(ctx context.Context, tree data.Tree, id string, o op) error {
	acl := tiers.OpenACL
	if o.kind == "hide" {
		acl = []tiers.ACL{{Perms: tiers.PermAll &^ tiers.PermRead, Who: tiers.Anyone}}
	}
	_, err := tiers.Do(ctx, tree.Tier(), tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: journal + id, ACL: tiers.OpenACL},
		{Kind: tiers.OpSetACL, Path: o.path, ACL: acl, Version: tiers.AnyVersion},
	}})
	return err
}

// consume reads changes at node i until ctx is done, and sometimes stalls. It starts at a cursor
// that any node has recently returned, or at that of GetSubtree.
func (s *search) consume(ctx context.Context, r *rand.Rand, i int) {
	s.mu.Lock()
	after := pick(r, s.cursors[max(0, len(s.cursors)-pick(r, 1, 20, 400)):]...)
	s.mu.Unlock()
	path := pick(r, routes...) + pick(r, "", "/a")
	if r.IntN(4) == 0 {
		subtree, err := data.GetSubtree(ctx, s.client(i), path)
		if err != nil {
			return
		}
		after = subtree.Zxid
	}
	s.record(s.read(ctx, i, path, after, func(cursor tiers.Zxid) bool {
		s.mu.Lock()
		s.cursors = append(s.cursors, cursor)
		s.mu.Unlock()
		return r.IntN(20) > 0 || retry.Sleep(ctx, time.Duration(r.IntN(12))*time.Second) == nil
	}))
}

// read calls data.Changes at node i, until ctx is done, or more returns false for a new cursor.
func (s *search) read(
	ctx context.Context, i int, path string, after tiers.Zxid, more func(tiers.Zxid) bool,
) *reading {
	r := &reading{node: i, path: path, after: after}
	for commit, err := range data.Changes(ctx, s.client(i), path, after) {
		if errors.Is(err, strata.ErrCompacted) {
			r.compacted = time.Now()
		} else if err != nil {
			s.violate("node %d: Changes(%s, %v): %v", i, path, after, err)
		} else if r.commits = append(r.commits, commit); !more(commit.Zxid) {
			break
		}
	}
	return r
}

func (s *search) record(r *reading) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readings = append(s.readings, r)
}
