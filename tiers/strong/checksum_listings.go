package strong

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/wire"
)

const (
	// maxComparisons limits the on-demand comparisons in which a member takes part concurrently.
	maxComparisons = 4
	// comparisonTimeout limits the duration of an on-demand comparison. A member then releases its
	// listing, even if the caller has failed.
	comparisonTimeout = 2 * time.Minute
)

// These are the steps of an on-demand comparison, in order. Each comment gives the response.
const (
	stepOpen   = iota + 1 // listingReply with Index, the lowest log index that can be listed
	stepList              // listingReply with the checksums at the requested index
	stepBucket            // listingReply with Znodes; repeated for each bucket that differs
	stepClose             // empty listingReply
)

// listingRequest is the request of methodListing.
type listingRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Version  int      // tree.ChecksumVersion
	ID       string   // identifies the comparison
	Step     int
	Index    uint64 // for stepList
	Bucket   int    // for stepBucket
}

// listingReply is the response of methodListing.
type listingReply struct {
	_msgpack           struct{} `msgpack:",as_array"`
	Quarantined        bool
	Index              uint64
	Sessions, Metadata uint64
	BucketSums         []uint64
	Znodes             []tree.ZnodeDigest
}

// listings serves this member's side of on-demand comparisons; see Compare.
type listings struct {
	*engine
	tree    *tree.Tree
	applied *watermark

	mu   sync.Mutex
	open map[string]*openListing // by comparison ID; guarded by mu
}

// openListing is this member's state for one comparison.
type openListing struct {
	journal *tree.Journal
	listing *tree.Listing // nil before stepList; guarded by listings.mu
	expiry  *time.Timer
}

func (ls *listings) handle(ctx context.Context, body []byte) ([]byte, error) {
	var q listingRequest
	if err := wire.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("received a malformed request to compare replicas: %w", err)
	}
	r, err := ls.serve(ctx, &q)
	if err != nil {
		return nil, err
	}
	return wire.Marshal(r)
}

// maxComparisonID limits the length of listingRequest.ID.
const maxComparisonID = 64

func (ls *listings) serve(ctx context.Context, q *listingRequest) (*listingReply, error) {
	if q.Version != tree.ChecksumVersion {
		return nil, fmt.Errorf("the member uses checksum version %d instead of %d: finish the upgrade", tree.ChecksumVersion, q.Version)
	}
	ctx, cancel := context.WithTimeout(ctx, ls.cfg.Patience/2)
	defer cancel()
	r := &listingReply{Quarantined: ls.diverged() != nil}
	ls.mu.Lock()
	var x openListing
	if open := ls.open[q.ID]; open != nil {
		x = *open
	}
	ls.mu.Unlock()
	var err error
	switch {
	case q.Step == stepOpen && len(q.ID) <= maxComparisonID:
		r.Index, err = ls.begin(ctx, q.ID)
	case q.Step == stepClose:
		ls.release(q.ID)
	case q.Step == stepList && x.journal != nil:
		err = ls.list(ctx, q, x.journal, r)
	case q.Step == stepBucket && x.listing != nil && q.Bucket >= 0 && q.Bucket < tree.Buckets:
		r.Znodes = x.listing.Bucket(q.Bucket)
	default:
		err = errors.New("the comparison is invalid or has expired, or the member has restarted")
	}
	return r, err
}

// begin opens a journal, and returns the lowest log index that it can list.
func (ls *listings) begin(ctx context.Context, id string) (index uint64, err error) {
	ls.mu.Lock()
	if len(ls.open) >= maxComparisons || ls.open[id] != nil {
		ls.mu.Unlock()
		return 0, errors.New("too many comparisons are in progress: retry later")
	}
	journal := ls.tree.OpenJournal()
	ls.open[id] = &openListing{
		journal: journal, expiry: time.AfterFunc(comparisonTimeout, func() { ls.release(id) }),
	}
	ls.mu.Unlock()
	if poll(ctx, func() bool { return journal.First() > 0 }) != nil {
		ls.release(id)
		return 0, errors.New("the member is not applying the log")
	}
	return journal.First(), nil
}

// list lists the tree as of the requested index, and adds its checksums to r.
func (ls *listings) list(
	ctx context.Context, q *listingRequest, journal *tree.Journal, r *listingReply,
) error {
	defer journal.Close()
	if poll(ctx, func() bool { return ls.applied.load() >= q.Index }) != nil {
		return fmt.Errorf("the member lags: it has applied only log index %d", ls.applied.load())
	}
	listing, err := journal.List(q.Index)
	if err != nil {
		return fmt.Errorf("%w: retry", err)
	}
	r.Sessions, r.Metadata = listing.Checksum.Sessions, listing.Checksum.Metadata
	r.BucketSums = listing.BucketSums[:]
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if x := ls.open[q.ID]; x != nil {
		x.listing = listing
	}
	return nil
}

func (ls *listings) release(id string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if x := ls.open[id]; x != nil {
		x.expiry.Stop()
		x.journal.Close()
		delete(ls.open, id)
	}
}

// close releases all comparisons.
func (ls *listings) close() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, x := range ls.open {
		x.expiry.Stop()
		x.journal.Close()
	}
	clear(ls.open)
}
