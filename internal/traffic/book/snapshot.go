package book

import (
	"encoding/json"
	"net/netip"
	"time"

	"github.com/apache/datasketches-go/frequencies"
)

// maxTableBytes limits the encoded size of each table of a Snapshot. It is enough for all rows and
// counted keys of a table, unless their names are long.
const maxTableBytes = 384 << 10

// Snapshot holds the recent statistics of one [Recorder] in a form that [Merge] can combine with
// those of other processes. Reports cannot be combined: they omit the rows that are busy only in
// sum, and percentiles do not add up. A Snapshot has less than 3 MiB of JSON, in an internal format.
type Snapshot struct{ data snapshotData }

// snapshotData is the content of a Snapshot. Its JSON is part of the members' wire format.
type snapshotData struct {
	// FirstAge and LastAge are the times since the first and the last request. Unlike timestamps,
	// they do not depend on the members' clocks being synchronized.
	FirstAge time.Duration   `json:"first_age"`
	LastAge  time.Duration   `json:"last_age"`
	Total    snapshotRow     `json:"total"`
	Tables   [][]snapshotRow `json:"tables"` // by dimension
}

// snapshotRow is the JSON form of rowStats.
type snapshotRow struct {
	Key        string        `json:"key,omitempty"`
	Requests   int64         `json:"n,omitempty"`
	Errors     int64         `json:"errors,omitempty"`
	Unanswered int64         `json:"unanswered,omitempty"`
	In         int64         `json:"in,omitempty"`
	Out        int64         `json:"out,omitempty"`
	Watches    int64         `json:"watches,omitempty"`
	Events     int64         `json:"events,omitempty"`
	Held       int64         `json:"held,omitempty"`
	Longest    time.Duration `json:"longest,omitempty"`
	Largest    int           `json:"largest,omitempty"`
	Took       []byte        `json:"took,omitempty"` // an encoded DDSketch without its mapping
	Client     netip.Addr    `json:"client,omitzero"`
	Tag        string        `json:"tag,omitempty"`
	Agents     agentShares   `json:"agents,omitzero"`
}

// MarshalJSON implements json.Marshaler.
func (s *Snapshot) MarshalJSON() ([]byte, error) { return json.Marshal(&s.data) }

// UnmarshalJSON implements json.Unmarshaler.
func (s *Snapshot) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &s.data) }

// Snapshot returns the statistics of the same period as [Recorder.Report]. If tables is false, it
// has only the totals.
func (r *Recorder) Snapshot(last time.Duration, tables bool) *Snapshot {
	b := r.recent(last, capacity{rows: 2048, counted: 4096})
	s := &Snapshot{snapshotData{Total: b.all.encode("", b.all.requests)}}
	if !b.from.IsZero() {
		s.data.FirstAge, s.data.LastAge = time.Since(b.from), time.Since(b.to)
	}
	if tables {
		for _, t := range b.tables {
			s.data.Tables = append(s.data.Tables, t.encode())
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
	row := snapshotRow{
		Key: key, Requests: requests, Errors: f.errors, Unanswered: f.unanswered, In: f.in,
		Out: f.out, Watches: f.watches, Events: f.events, Held: f.held, Longest: f.longest,
		Largest: f.largest, Client: f.client, Tag: f.tag, Agents: f.agents,
	}
	f.took.Encode(&row.Took, true)
	return row
}

func (row *snapshotRow) decode() *rowStats {
	f := newRowStats()
	f.requests, f.errors, f.unanswered = row.Requests, row.Errors, row.Unanswered
	f.in, f.out, f.watches, f.events, f.held = row.In, row.Out, row.Watches, row.Events, row.Held
	f.longest, f.largest = row.Longest, row.Largest
	f.client, f.tag, f.agents = row.Client, row.Tag, row.Agents
	if f.took.DecodeAndMergeWith(row.Took) != nil {
		f.took.Clear() // the counts are still useful
	}
	return f
}
