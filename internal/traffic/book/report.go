package book

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// Report is a summary of the requests in a [Book]. Each table is sorted by descending request
// count.
type Report struct {
	From  time.Time `json:"from"`
	To    time.Time `json:"to"`
	Total Row       `json:"total"`

	Operations []Row `json:"operations"`
	// Paths has one row per path prefix. Busy subtrees are broken down into deeper prefixes.
	Paths      []Row `json:"paths"`
	Clients    []Row `json:"clients"`
	Sessions   []Row `json:"sessions"`
	Identities []Row `json:"identities"`
	Tags       []Row `json:"tags"`
	// Agents has a row for each agent that forwarded requests; see traffic.Request.Agent.
	Agents []Row `json:"agents,omitempty"`
	// Members has a row for each member in a report from [Merge].
	Members []Row `json:"members,omitempty"`
}

// Row holds the statistics of one operation, path prefix, client, session, identity, tag, agent or
// member.
type Row struct {
	Name string `json:"name"`
	// Client and Tag identify the owner of a session. They are set only in session rows.
	Client string `json:"client,omitempty"`
	Tag    string `json:"tag,omitempty"`
	// Requests is a lower bound on the number of requests. The error is below 0.1% of all requests
	// for a Book from [New], and below 0.4% for a [Recorder]. If requests were sampled, it is an
	// estimate.
	Requests int64 `json:"requests"`
	Errors   int64 `json:"errors"`
	// Unanswered counts the requests for which no response was seen.
	Unanswered int64 `json:"unanswered"`
	BytesIn    int64 `json:"bytes_in"`
	BytesOut   int64 `json:"bytes_out"`
	// Largest is the size of the largest request or response, in bytes.
	Largest int   `json:"largest"`
	Watches int64 `json:"watches"` // number of watches set
	Events  int64 `json:"events"`
	// Held counts the requests that a rate limit delayed.
	Held int64 `json:"held"`
	// P50, P95 and P99 are latency percentiles, accurate to 5%. Max is the highest latency.
	P50 Millis `json:"p50_ms"`
	P95 Millis `json:"p95_ms"`
	P99 Millis `json:"p99_ms"`
	Max Millis `json:"max_ms"`
	// Via is nil if the row names neither members nor agents.
	Via *Via `json:"via,omitempty"`
}

// Via lists where the requests of a [Row] were received. Both lists start with the busiest.
type Via struct {
	Members []string `json:"members,omitempty"` // set only by [Merge]
	// Agents names up to three agents that forwarded some of the requests. MoreAgents is set if
	// there are others.
	Agents     []string `json:"agents,omitempty"`
	MoreAgents bool     `json:"more_agents,omitempty"`
}

// Millis is a duration that is encoded in JSON as a number of milliseconds.
type Millis time.Duration

// MarshalJSON implements json.Marshaler.
func (m Millis) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, time.Duration(m).Seconds()*1000, 'f', 3, 64), nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *Millis) UnmarshalJSON(b []byte) error {
	ms, err := strconv.ParseFloat(string(b), 64)
	*m = Millis(ms * float64(time.Millisecond))
	return err
}

// Seconds returns the length of the period that the report covers.
func (r *Report) Seconds() float64 { return r.To.Sub(r.From).Seconds() }

// Report returns a summary with at most the given number of rows in each table.
func (b *Book) Report(rows int) *Report {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &Report{
		From: b.from, To: b.to, Total: b.all.row("", b.all.Requests),
		Operations: b.tables[byOp].top(rows),
		Paths:      b.paths(rows),
		Clients:    b.tables[byClient].top(rows),
		Sessions:   b.tables[bySession].top(rows),
		Identities: b.tables[byIdentity].top(rows),
		Tags:       b.tables[byTag].top(rows),
		Agents:     b.tables[byAgent].top(rows),
	}
}

func (f *rowStats) row(name string, requests int64) Row {
	client := ""
	if f.Client.IsValid() {
		client = f.Client.String()
	}
	var via *Via
	if len(f.members) > 0 || len(f.Agents.Top) > 0 {
		via = &Via{busiestFirst(f.members), busiestFirst(f.Agents.counts()), f.Agents.More}
	}
	return Row{
		Name: name, Client: client, Tag: f.Tag, Requests: requests, Errors: f.Errors,
		Unanswered: f.Unanswered, BytesIn: f.In, BytesOut: f.Out, Largest: f.Largest,
		Watches: f.Watches, Events: f.Events, Held: f.Held,
		P50: Millis(f.quantile(0.5)), P95: Millis(f.quantile(0.95)), P99: Millis(f.quantile(0.99)),
		Max: Millis(f.Longest), Via: via,
	}
}

// top returns the rows with the most requests.
func (t *table) top(limit int) []Row { return t.rowsOf(t.ranked(), limit) }

// ranked returns the keys of the table's rows by descending request count.
func (t *table) ranked() []string {
	counts := make(map[string]int64, len(t.rows))
	for key := range t.rows {
		counts[key] = t.count(key)
	}
	return busiestFirst(counts)
}

func (t *table) rowsOf(keys []string, limit int) []Row {
	rows := make([]Row, 0, min(len(keys), limit))
	for _, k := range keys[:min(len(keys), limit)] {
		rows = append(rows, t.rows[k].row(k, t.count(k)))
	}
	return rows
}

// heavy is the share of all requests that a deep path prefix needs to get its own row.
const heavy = 0.1

// paths returns the rows of the path table: all prefixes of up to two components, and deeper
// prefixes that receive at least a tenth of all requests. A prefix that accounts for nearly all of
// its parent's requests replaces the parent. The caller must hold mu.
func (b *Book) paths(limit int) []Row {
	t := b.tables[byPath]
	var keys, deep []string
	for _, path := range t.ranked() {
		if strings.Count(path, "/") <= firstLevel {
			keys = append(keys, path)
		} else if float64(t.count(path)) >= heavy*float64(b.all.Requests) {
			keys, deep = append(keys, path), append(deep, path)
		}
	}
	// Omit a path if a single path below it accounts for more than 90% of its requests.
	keys = slices.DeleteFunc(keys, func(path string) bool {
		return strings.Count(path, "/") >= firstLevel && slices.ContainsFunc(deep, func(other string) bool {
			return strings.HasPrefix(other, path+"/") && t.count(other)*10 > t.count(path)*9
		})
	})
	return t.rowsOf(keys, limit)
}
