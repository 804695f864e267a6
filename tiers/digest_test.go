package tiers_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestDigestIsOrderIndependentAndLocatesDifferences(t *testing.T) {
	const znodesPerBucket, maxDigestBuckets = 16, 1 << 16
	for _, n := range []int{0, 1, 100, 5000, 1 << 30} {
		d := tiers.NewDigest(n)
		if !d.Valid() || len(d) < min(n/znodesPerBucket, maxDigestBuckets) ||
			len(d) > 2*(n/znodesPerBucket+1) {
			t.Errorf("digest has %d buckets for %d znodes, want about one per %d",
				len(d), n, znodesPerBucket)
		}
	}
	if make(tiers.Digest, 3).Valid() || make(tiers.Digest, 2*maxDigestBuckets).Valid() || !tiers.Digest(nil).Valid() {
		t.Error("Valid must accept nil and reject 3 buckets or too many")
	}
	a, b, coarse := tiers.NewDigest(1000), tiers.NewDigest(1000), tiers.NewDigest(1)
	znode := func(i int, data tiers.Zxid) *tiers.Change {
		return &tiers.Change{Path: fmt.Sprint("/config/", i), Stat: tiers.Stat{Czxid: tiers.Zxid(i), Mzxid: data}}
	}
	for i := range 1000 {
		a.Add(znode(i, 7))
		coarse.Add(znode(i, 7))
		b.Add(znode(999-i, 7))
	}
	if !slices.Equal(a, b) || a.Sum() != coarse.Sum() || a.Differing(b) != nil {
		t.Error("the digest depends on the insertion order or the number of buckets")
	}
	b.Remove(znode(500, 7))
	b.Add(znode(500, 8))
	if got := a.Differing(b); !slices.Equal(got, []uint32{a.Part("/config/500")}) ||
		a.Sum() == b.Sum() {
		t.Errorf("Differing() = %v, want only the bucket of /config/500, and different sums", got)
	}
}
