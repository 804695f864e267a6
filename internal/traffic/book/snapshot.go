package book

import (
	"encoding/json"
	"time"

	"github.com/apache/datasketches-go/frequencies"
)

// maxTableBytes limits the encoded size of each table of a Snapshot. It is enough for all rows and
// counted keys of a table, unless their names are long.
const maxTableBytes = 384 << 10

// Snapshot holds the recent statistics of one [Recorder] in a form that [Merge] can combine with
// those of other processes. Reports cannot be combined: they omit the rows that are busy only in
// sum, and percentiles do not add up. Its JSON has less than 3 MiB, and is part of the members'
// wire format.
type Snapshot struct {
	// FirstAge and LastAge are the times since the first and the last request. Unlike timestamps,
	// they do not depend on the members' clocks being synchronized.
	FirstAge time.Duration   `json:"first_age"`
	LastAge  time.Duration   `json:"last_age"`
	Total    snapshotRow     `json:"total"`
	Tables   [][]snapshotRow `json:"tables"` // by dimension
}

// snapshotRow is the JSON form of rowStats.
type snapshotRow struct {
	Key string `json:"key,omitempty"`
	counters
	Took []byte `json:"took,omitempty"` // an encoded DDSketch without its mapping
}

// Snapshot returns the statistics of the same period as [Recorder.Report]. If tables is false, it
// has only the totals.
func (r *Recorder) Snapshot(last time.Duration, tables bool) *Snapshot {
	b := r.recent(last, capacity{rows: 2048, counted: 4096})
	s := &Snapshot{Total: b.all.encode("", b.all.Requests)}
	if !b.from.IsZero() {
		s.FirstAge, s.LastAge = time.Since(b.from), time.Since(b.to)
	}
	if tables {
		for _, t := range b.tables {
			s.Tables = append(s.Tables, t.encode())
		}
	}
	return s
}

// encode returns the busiest keys that fit into maxTableBytes, including those that have a count but
// no row.
func (t *table) encode() (rows []snapshotRow) {
	counts := make(map[string]int64, len(t.rows))
	// GetFrequentItemsWithThreshold fails only for a corrupt sketch.
	items, _ := t.counts.GetFrequentItemsWithThreshold(1, frequencies.ErrorTypeEnum.NoFalseNegatives)
	for _, item := range items {
		counts[item.GetItem()] = item.GetLowerBound()
	}
	for key := range t.rows {
		counts[key] = t.count(key)
	}
	free := maxTableBytes
	for _, key := range busiestFirst(counts) {
		if len(key) > free {
			continue
		}
		row := snapshotRow{Key: key, Requests: counts[key]}
		if f := t.rows[key]; f != nil {
			row = f.encode(key, counts[key])
		}
		if b, err := json.Marshal(&row); err == nil && len(b) < free {
			rows, free = append(rows, row), free-len(b)-1
		}
	}
	return rows
}

func (f *rowStats) encode(key string, requests int64) snapshotRow {
	row := snapshotRow{Key: key, counters: f.counters}
	row.Requests = requests
	f.took.Encode(&row.Took, true)
	return row
}

func (row *snapshotRow) decode() *rowStats {
	f := newRowStats()
	f.counters = row.counters
	if f.took.DecodeAndMergeWith(row.Took) != nil {
		f.took.Clear() // the counts are still useful
	}
	return f
}
