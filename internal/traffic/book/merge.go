package book

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// Merge summarizes the requests of several members, with at most the given number of rows in each
// table. snapshots is keyed by member name, and at is the time when they were taken. The report
// attributes requests to each member whose name is not empty.
func Merge(snapshots map[string]*Snapshot, at time.Time, rows int) *Report {
	b := New()
	members := newTable(capacity{counted: 8})
	for _, member := range slices.Sorted(maps.Keys(snapshots)) {
		s := snapshots[member]
		if s.Total.Requests > 0 || s.Total.Events > 0 {
			b.extendPeriod(at.Add(-s.FirstAge))
			b.extendPeriod(at.Add(-s.LastAge))
		}
		b.all.merge(s.Total.decode())
		if member != "" {
			members.rows[member] = s.Total.decode()
		}
		for d, table := range s.Tables[:min(len(s.Tables), int(dimensions))] {
			for i := range table {
				b.tables[d].addRowOf(member, &table[i])
			}
		}
	}
	report := b.Report(rows)
	report.Members = members.top(len(members.rows))
	return report
}

// addRowOf adds a member's row to t. It ignores the table's capacity, because snapshots are bounded.
func (t *table) addRowOf(member string, row *snapshotRow) {
	f := t.rows[row.Key]
	if f == nil {
		f = row.decode()
		f.members = make(map[string]int64, 1)
		t.rows[row.Key] = f
	} else {
		f.merge(row.decode())
	}
	if member != "" {
		f.members[member] += row.Requests
	}
}

// busiestFirst returns the keys of counts by descending count.
func busiestFirst(counts map[string]int64) []string {
	return slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), strings.Compare(a, b))
	})
}
