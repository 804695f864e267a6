package strong

import (
	"cmp"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// agePrecision bounds the number of marks: an age may be underestimated by one part in
	// agePrecision. A year of writes then needs about 25,000 marks.
	agePrecision = 1024
	// markTolerance is by how much the marks of two members that keep up with the log may differ.
	markTolerance = 500 * time.Millisecond
)

// zxidMarks records times by which some zxids had been committed. The zero value is ready to use.
type zxidMarks struct {
	marks  []zxidMark // in ascending order of both fields
	thinAt int        // the length at which marks is thinned next
}

type zxidMark struct {
	zxid tiers.Zxid
	at   time.Time
}

func (m *zxidMarks) add(zxid tiers.Zxid, now time.Time) {
	if n := len(m.marks); n > 0 && m.marks[n-1].zxid >= zxid {
		return
	}
	m.marks = append(m.marks, zxidMark{zxid, now})
	if len(m.marks) >= m.thinAt {
		m.thin(now)
	}
}

// thin removes the marks that agePrecision does not need. There must be at least one.
func (m *zxidMarks) thin(now time.Time) {
	kept := m.marks[:1]
	for _, x := range m.marks[1:] {
		if n := len(kept); n > 1 && x.at.Sub(kept[n-2].at) < now.Sub(x.at)/agePrecision {
			kept = kept[:n-1]
		}
		kept = append(kept, x)
	}
	m.marks, m.thinAt = kept, len(kept)+agePrecision
}

// merge adds another member's marks, none of which may be after now. It reports whether they show a
// commit to be noticeably older than m did.
func (m *zxidMarks) merge(theirs []zxidMark, now time.Time) (older bool) {
	if len(theirs) == 0 {
		return false
	}
	older = slices.ContainsFunc(theirs, func(x zxidMark) bool {
		age := now.Sub(x.at)
		return m.minAge(x.zxid, now) < age-age/agePrecision-markTolerance
	})
	all := slices.Concat(m.marks, theirs)
	slices.SortFunc(all, func(a, b zxidMark) int { return a.at.Compare(b.at) })
	m.marks = nil
	for _, x := range all {
		if n := len(m.marks); n == 0 || x.zxid > m.marks[n-1].zxid {
			m.marks = append(m.marks, x)
		}
	}
	m.thin(now)
	return older
}

// minAge returns a lower bound on the time since the commit with the given zxid.
func (m *zxidMarks) minAge(zxid tiers.Zxid, now time.Time) time.Duration {
	i, _ := slices.BinarySearchFunc(m.marks, zxid, func(x zxidMark, z tiers.Zxid) int {
		return cmp.Compare(x.zxid, z)
	})
	if i == len(m.marks) {
		return 0
	}
	return now.Sub(m.marks[i].at)
}
