package batch_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// recorder counts the requests to a tier, and can fail them.
type recorder struct {
	*memtier.Tier

	mu            sync.Mutex // serializes reads
	reads, writes int
	maxResponse   int   // bytes of data
	batchErr      error // the error of every request with several parts or operations
	singleErr     error // the error of every other read
}

func (r *recorder) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reads++
	if q.Want == tiers.WantParts && r.batchErr != nil {
		return tiers.View{}, r.batchErr
	} else if r.singleErr != nil {
		return tiers.View{}, r.singleErr
	}
	v, err := r.Tier.Read(ctx, q)
	size := 0
	for i := range v.Parts {
		size += len(v.Parts[i].View.Data)
	}
	r.maxResponse = max(r.maxResponse, size)
	return v, err
}

func (r *recorder) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	r.writes++
	if len(txn.Ops) > 1 && r.batchErr != nil {
		return tiers.Completed(tiers.Receipt{}, r.batchErr)
	}
	return r.Tier.Submit(ctx, txn)
}

func newRecorder(t *testing.T, o memtier.Options) *recorder {
	r := &recorder{Tier: memtier.New(o)}
	t.Cleanup(r.Close)
	return r
}

func (r *recorder) create(t *testing.T, path, value string, acl []tiers.ACL) {
	t.Helper()
	op := tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(value), ACL: acl}
	if _, err := tiers.Do(t.Context(), r.Tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		t.Fatal(err)
	}
}

func TestReadMatchesSingleReads(t *testing.T) {
	for name, batchErr := range map[string]error{"batches": nil, "rejected batches": tiers.ErrBadArguments} {
		t.Run(name, func(t *testing.T) {
			r := newRecorder(t, memtier.Options{})
			r.batchErr = batchErr
			r.create(t, "/dir", "", tiers.OpenACL)
			r.create(t, "/dir/leaf", "value", tiers.OpenACL)
			r.create(t, "/admin-only", "x", []tiers.ACL{{Perms: tiers.PermAdmin, Who: tiers.Anyone}})
			var q tiers.Query
			for _, path := range []string{"/missing", "/dir", "/admin-only", "/dir/leaf"} {
				for _, want := range []tiers.Want{tiers.WantStat, tiers.WantData, tiers.WantChildren, tiers.WantACL} {
					q.Parts = append(q.Parts, tiers.Part{Path: path, Want: want})
				}
			}

			n := 0
			for i, got := range batch.Read(t.Context(), r, q) {
				p := q.Parts[n]
				want, err := r.Tier.Read(t.Context(), tiers.Query{Path: p.Path, Want: p.Want})
				describe := func(v *tiers.View, err error) string {
					return fmt.Sprint(v.Stat, v.Data, v.Children, v.ACL, err)
				}
				if got, want := describe(&got.View, got.Err), describe(&want, err); i != n || got != want {
					t.Errorf("result %d of %v = %d: %s, want %s", n, p, i, got, want)
				}
				n++
			}
			if n != len(q.Parts) {
				t.Errorf("Read yielded %d results, want %d", n, len(q.Parts))
			}
			if batchErr == nil && r.reads != 2 {
				t.Errorf("Read sent %d requests, want 2", r.reads)
			}
		})
	}
}

func TestReadLimitsEachRequest(t *testing.T) {
	for name, c := range map[string]struct {
		count, nameBytes, valueBytes int
		want                         tiers.Want
		requests                     int
	}{
		"leaves need only Stats": {2500, 1, 1, tiers.WantChildren, 3},
		"long paths":             {100, 1 << 10, 0, tiers.WantStat, 2},
		"large values":           {20, 1, 512 << 10, tiers.WantData, 4},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecorder(t, memtier.Options{})
			var q tiers.Query
			for i := range c.count {
				path := fmt.Sprintf("/%s%d", strings.Repeat("n", c.nameBytes), i)
				r.create(t, path, strings.Repeat("v", c.valueBytes), tiers.OpenACL)
				q.Parts = append(q.Parts, tiers.Part{Path: path, Want: c.want})
			}
			for i, got := range batch.Read(t.Context(), r, q) {
				if got.Err != nil || c.want == tiers.WantData && len(got.View.Data) != c.valueBytes {
					t.Fatalf("result %d = %d bytes, %v, want the znode", i, len(got.View.Data), got.Err)
				}
			}
			if r.reads != c.requests {
				t.Errorf("Read sent %d requests, want %d", r.reads, c.requests)
			}
			if r.maxResponse > 4<<20 {
				t.Errorf("largest response = %d bytes, want at most 4 MiB", r.maxResponse)
			}
		})
	}
}

func TestReadSendsNothingAfterFailure(t *testing.T) {
	r := newRecorder(t, memtier.Options{})
	r.batchErr, r.singleErr = tiers.ErrTooLarge, tiers.ErrUnavailable
	q := tiers.Query{Parts: slices.Repeat([]tiers.Part{{Path: "/", Want: tiers.WantStat}}, 5)}
	for i, got := range batch.Read(t.Context(), r, q) {
		if !errors.Is(got.Err, tiers.ErrUnavailable) {
			t.Errorf("result %d = %v, want the error of the single read", i, got.Err)
		}
	}
	if r.reads != 2 {
		t.Errorf("Read sent %d requests, want one batch and one single read", r.reads)
	}
}

func TestWriteReportsEachOperation(t *testing.T) {
	noMulti := memtier.Full
	noMulti.Multi = false
	for name, c := range map[string]struct {
		options  memtier.Options
		batchErr error
		second   string // the path of the second deletion
		want     []error
		writes   int
	}{
		"one transaction":  {second: "/b", want: []error{nil, nil}, writes: 1},
		"one failure":      {second: "/missing", want: []error{nil, tiers.ErrNoNode}, writes: 3},
		"no transactions":  {options: memtier.Options{Contract: noMulti}, second: "/b", want: []error{nil, nil}, writes: 2},
		"rejected as such": {batchErr: tiers.ErrTooLarge, second: "/b", want: []error{nil, nil}, writes: 3},
		"unknown outcome": {batchErr: tiers.ErrUnknownOutcome, second: "/b",
			want: []error{tiers.ErrUnknownOutcome, tiers.ErrUnknownOutcome}, writes: 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecorder(t, c.options)
			r.batchErr = c.batchErr
			r.create(t, "/a", "", tiers.OpenACL)
			r.create(t, "/b", "", tiers.OpenACL)
			errs := batch.Write(t.Context(), r, []tiers.Op{
				{Kind: tiers.OpDelete, Path: "/a"}, {Kind: tiers.OpDelete, Path: c.second},
			})
			if !slices.EqualFunc(errs, c.want, errors.Is) {
				t.Errorf("Write = %v, want %v", errs, c.want)
			}
			if r.writes != c.writes {
				t.Errorf("Write sent %d requests, want %d", r.writes, c.writes)
			}
		})
	}
}

// slowLink delays each read by a second.
type slowLink struct{ *recorder }

func (s slowLink) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	time.Sleep(time.Second)
	return s.recorder.Read(ctx, q)
}

func TestReadAllReplacesBatchWithWindowsOfReads(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRecorder(t, memtier.Options{})
		r.batchErr = tiers.ErrBadArguments
		q := tiers.Query{Parts: slices.Repeat([]tiers.Part{{Path: "/", Want: tiers.WantACL}}, 129)}
		start := time.Now()
		for i, got := range batch.ReadAll(t.Context(), slowLink{r}, q) {
			if got.Err != nil {
				t.Fatalf("result %d = %v, want success", i, got.Err)
			}
		}
		if got := time.Since(start); got != 4*time.Second {
			t.Errorf("ReadAll took %v, want 4s for one batch and three windows", got)
		}
	})
}

// unavailable refuses transactions, and fails single writes.
type unavailable struct{ *recorder }

func (u unavailable) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if p := u.recorder.Submit(ctx, txn); len(txn.Ops) > 1 {
		return p
	}
	return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
}

func TestWriteStopsAfterWindowWithTransientError(t *testing.T) {
	r := newRecorder(t, memtier.Options{})
	r.batchErr = tiers.ErrBadArguments
	ops := slices.Repeat([]tiers.Op{{Kind: tiers.OpDelete, Path: "/a"}}, 600)
	errs := batch.Write(t.Context(), unavailable{r}, ops)
	if len(errs) != len(ops) || !errors.Is(errs[len(errs)-1], tiers.ErrUnavailable) {
		t.Errorf("Write returned %d errors, want ErrUnavailable for all %d operations", len(errs), len(ops))
	}
	if r.writes != 1+256 {
		t.Errorf("Write sent %d requests, want one transaction and one window of 256", r.writes)
	}
}

func TestWriteSeparatesZnodesWithChildren(t *testing.T) {
	r := newRecorder(t, memtier.Options{})
	noDelete := []tiers.ACL{{Perms: tiers.PermRead | tiers.PermCreate, Who: tiers.Anyone}}
	r.create(t, "/kept", "", noDelete)
	for _, path := range []string{"/a", "/a/x", "/b", "/b/x", "/c", "/d", "/kept/a", "/kept/a/x"} {
		r.create(t, path, "", tiers.OpenACL)
	}
	remove := func(paths ...string) []error {
		var ops []tiers.Op
		for _, path := range paths {
			ops = append(ops, tiers.Op{Kind: tiers.OpDelete, Path: path})
		}
		return batch.Write(t.Context(), r, ops)
	}

	want := []error{nil, tiers.ErrNotEmpty, tiers.ErrNotEmpty, nil}
	if errs := remove("/c", "/a", "/b", "/d"); !slices.EqualFunc(errs, want, errors.Is) {
		t.Errorf("Write = %v, want %v", errs, want)
	}
	if r.writes != 3 {
		t.Errorf("Write sent %d writes, want two transactions and one attempt", r.writes)
	}
	want = []error{tiers.ErrNotEmpty, tiers.ErrNoAuth}
	if errs := remove("/a", "/kept/a"); !slices.EqualFunc(errs, want, errors.Is) {
		t.Errorf("Write below a protected parent = %v, want %v", errs, want)
	}
}

// Rate limits delay a Read.
func TestFollowOfOnePartSendsNoRead(t *testing.T) {
	r := newRecorder(t, memtier.Options{})
	r.create(t, "/a", "value", tiers.OpenACL)
	q := tiers.Query{Parts: []tiers.Part{{Path: "/a", Want: tiers.WantData}}}
	for _, got := range batch.Follow(t.Context(), r, q) {
		if got.Err != nil || string(got.View.Data) != "value" {
			t.Errorf("Follow = %q, %v, want the value", got.View.Data, got.Err)
		}
	}
	if r.reads != 0 {
		t.Errorf("Follow called Read %d times, want 0", r.reads)
	}
}
