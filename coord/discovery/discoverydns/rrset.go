package discoverydns

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/miekg/dns"
)

const (
	// recordHeaderSize is the wire size of a record without its RDATA, if the owner name is a
	// compression pointer.
	recordHeaderSize = 12
	// srvWeightOffset, srvPortOffset and srvTargetOffset locate the fields of SRV RDATA.
	srvWeightOffset, srvPortOffset, srvTargetOffset = 2, 4, 6
	// golden is 2⁶⁴ divided by the golden ratio. Its multiples modulo 2⁶⁴ are evenly distributed.
	golden = 0x9E3779B97F4A7C15
)

// record is a resource record without its owner name and TTL.
type record struct {
	data   []byte       // RDATA
	weight float64      // relative share of the traffic
	target string       // the target of an SRV or CNAME record
	glue   []netip.Addr // the addresses of an SRV target, for the additional section
	rank   uint64       // a hash of the RDATA, excluding the SRV weight
}

// rrset holds all DNS records of one name and type. It is immutable except for its rotation
// counter.
//
// Records are sorted by a hash of their data, and a response that cannot hold all of them takes the
// first ones. All servers therefore choose the same subset, and adding or removing an instance
// changes only that record and the end of the subset.
type rrset struct {
	rrtype  uint16
	records []record
	sizes   []int     // cumulative wire size of the records
	weights []float64 // cumulative weight of the records
	turn    atomic.Uint64
}

// newRRSet takes ownership of records. It merges duplicates, which DNS forbids, by adding their
// weights. The weight field of SRV RDATA must be zero, and is filled in.
func newRRSet(rrtype uint16, records []record) *rrset {
	for i := range records {
		sum := sha256.Sum256(records[i].data)
		records[i].rank = binary.BigEndian.Uint64(sum[:])
	}
	slices.SortFunc(records, func(a, b record) int {
		if a.rank != b.rank {
			return cmp.Compare(a.rank, b.rank)
		}
		return bytes.Compare(a.data, b.data)
	})
	s := &rrset{rrtype: rrtype, records: records[:0]}
	s.turn.Store(rand.Uint64()) // so that servers do not all start with the same instance
	for _, r := range records {
		if last := len(s.records) - 1; last >= 0 && bytes.Equal(s.records[last].data, r.data) {
			s.records[last].weight += r.weight
		} else {
			s.records = append(s.records, r)
		}
	}
	size, weight := 0, 0.0
	for _, r := range s.records {
		size, weight = size+recordHeaderSize+len(r.data), weight+r.weight
		s.sizes, s.weights = append(s.sizes, size), append(s.weights, weight)
	}
	if rrtype == dns.TypeSRV {
		setSRVWeights(s.records)
		dropRepeatedGlue(s.records)
	}
	return s
}

// countFitting returns how many records, taken from the start, fit in the given number of bytes.
func (s *rrset) countFitting(size int) int {
	n, _ := slices.BinarySearch(s.sizes, size+1)
	return n
}

// pick returns the index of one of the first n records, in proportion to their weights. n must be
// positive.
func (s *rrset) pick(n int) int {
	fraction := float64(s.turn.Add(1)*golden>>11) / (1 << 53)
	i, _ := slices.BinarySearch(s.weights[:n], fraction*s.weights[n-1])
	return i
}

// setSRVWeights converts weights to the 16-bit weights of SRV records.
//
// HAProxy divides an SRV weight by 256 and rounds up, so ratios survive only as multiples of 256.
// The lightest record, on which rounding would have the largest effect, gets an exact multiple:
// the largest one that leaves room for the heaviest. Ratios above 255:1 cannot be expressed that
// way; the lightest records then get values below 256, which other clients still honor.
func setSRVWeights(records []record) {
	const step, maxSteps = 256, 255
	lightest, heaviest := math.Inf(1), 0.0
	for _, r := range records {
		lightest, heaviest = min(lightest, r.weight), max(heaviest, r.weight)
	}
	scale := maxSteps / heaviest
	if steps := math.Floor(lightest*scale + 1e-9); steps >= 1 {
		scale = steps / lightest
	}
	for _, r := range records {
		steps := r.weight * scale
		if steps >= 1 {
			steps = math.Round(steps)
		}
		binary.BigEndian.PutUint16(r.data[srvWeightOffset:], uint16(max(math.Round(steps*step), 1)))
	}
}

// dropRepeatedGlue avoids duplicates in the additional section: if several SRV records have the
// same target, only the first keeps its addresses.
func dropRepeatedGlue(records []record) {
	seen := make(map[string]bool, len(records))
	for i, r := range records {
		if seen[r.target] {
			records[i].glue = nil
		}
		seen[r.target] = true
	}
}

// srvData returns SRV RDATA with priority and weight 0, or nil if target is not a valid name.
func srvData(port uint16, target string) []byte {
	b := make([]byte, srvTargetOffset+len(target)+1)
	binary.BigEndian.PutUint16(b[srvPortOffset:], port)
	end, err := dns.PackDomainName(target, b, srvTargetOffset, nil, false)
	if err != nil || end-srvTargetOffset > maxNameSize {
		return nil
	}
	return b[:end]
}
