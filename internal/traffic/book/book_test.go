package book

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/strata-coord/strata/traffic"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func request(op, path, client string, took time.Duration) *traffic.Request {
	return &traffic.Request{For: 1, At: noon, Took: took, Op: op, Path: path, In: 100, Out: 1000,
		Client: netip.MustParseAddrPort(client + ":4000")}
}

func names(rows []Row) (all []string) {
	for _, r := range rows {
		all = append(all, fmt.Sprintf("%s %d", r.Name, r.Requests))
	}
	return all
}

func wantRows(t *testing.T, rows []Row, want ...string) {
	t.Helper()
	if got := names(rows); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("rows %q, want %q", got, want)
	}
}

// Prefixes are as deep as necessary, and a parent that adds no information is omitted.
func TestReportGroupsPathsByUsefulPrefix(t *testing.T) {
	b := New()
	for i := range 100 {
		b.Add(request("getData", fmt.Sprintf("/config/shop/prices/%d", i%50), "10.0.0.1", 0))
	}
	for range 60 {
		b.Add(request("getData", "/services/api/one", "10.0.0.2", 0))
	}
	for i := range 40 {
		b.Add(request("getChildren", "/services", "10.0.0.2", 0))
		b.Add(request("exists", fmt.Sprintf("/locks/%d/x", i%4), "10.0.0.2", 0))
	}
	r := b.Report(10)
	wantRows(t, r.Paths, "/config/shop/prices 100", "/services/api/one 60", "/services 40",
		"/locks/0 10", "/locks/1 10", "/locks/2 10", "/locks/3 10")
	wantRows(t, r.Operations, "getData 160", "exists 40", "getChildren 40")
	wantRows(t, r.Clients, "10.0.0.2 140", "10.0.0.1 100")
}

func TestReportComputesLatencyQuantilesAndErrorCounts(t *testing.T) {
	b := New()
	for ms := 1; ms <= 1000; ms++ {
		b.Add(request("setData", "/a", "10.0.0.1", time.Duration(ms)*time.Millisecond))
	}
	lost, refused := request("setData", "/a", "10.0.0.1", -1), request("setData", "/a", "10.0.0.1", 0)
	refused.Error, refused.At = "NoNode", noon.Add(time.Minute)
	b.Add(lost)
	b.Add(refused)
	b.AddEvent(&traffic.Event{For: 1, At: noon.Add(time.Second), Path: "/a", Client: lost.Client})
	r := b.Report(10)
	row := r.Operations[0]
	for _, q := range []struct {
		got  Millis
		want time.Duration
	}{{row.P50, 500 * time.Millisecond}, {row.P95, 950 * time.Millisecond},
		{row.P99, 990 * time.Millisecond}} {
		if d := time.Duration(q.got) - q.want; d.Abs() > q.want*6/100 {
			t.Errorf("quantile = %v, want %v within 6%%", time.Duration(q.got), q.want)
		}
	}
	if row.Requests != 1002 || row.Errors != 1 || row.Unanswered != 1 || row.BytesOut != 1002000 ||
		row.Max != Millis(time.Second) || r.Seconds() != 60 || r.Paths[0].Events != 1 {
		t.Errorf("row = %+v over %v s, want 1002 requests in 60 s with one error, one unanswered and one event", row, r.Seconds())
	}
}

func TestSessionRowKeepsClientAndTagAfterMerge(t *testing.T) {
	b, all := New(), New()
	for _, tag := range []string{"", "shop"} {
		r := request("getData", "/a", "10.0.0.1", 0)
		r.Session, r.Tag = 0x17, tag
		b.Add(r)
	}
	all.merge(b)
	r := all.Report(1)
	if s := r.Sessions[0]; s.Name != "0x17" || s.Client != "10.0.0.1" || s.Tag != "shop" {
		t.Errorf("session row = %+v, want 0x17 of client 10.0.0.1 with tag shop", s)
	}
	if r.Clients[0].Client != "" || r.Tags[0].Tag != "" {
		t.Errorf("client row = %+v, tag row = %+v; want Client and Tag set only in session rows",
			r.Clients[0], r.Tags[0])
	}
}

func TestReportFindsBusiestClientThatArrivesAfterTablesAreFull(t *testing.T) {
	b := New()
	for i := range 20_000 {
		b.Add(request("exists", fmt.Sprintf("/n/%d", i), fmt.Sprintf("10.1.%d.%d", i/250, i%250), 0))
	}
	for range 2_000 {
		b.Add(request("exists", "/n/hot", "10.9.9.9", 0))
	}
	r := b.Report(1)
	if r.Clients[0].Name != "10.9.9.9" || r.Paths[0].Name != "/n/hot" {
		t.Errorf("top client = %q, top path = %q; want 10.9.9.9 and /n/hot", r.Clients[0].Name,
			r.Paths[0].Name)
	}
	if n := r.Clients[0].Requests; n < 1900 || n > 2000 {
		t.Errorf("requests of the top client = %d, want 1900 to 2000", n)
	}
	for _, x := range b.tables {
		if len(x.rows) > x.capacity.rows {
			t.Errorf("table rows = %d, want at most %d", len(x.rows), x.capacity.rows)
		}
	}
}

func BenchmarkAdd(b *testing.B) {
	all := New()
	var rs []*traffic.Request
	for i := range 1000 {
		r := request("getData", fmt.Sprintf("/services/api/%d", i), fmt.Sprintf("10.0.0.%d", i%200),
			time.Millisecond)
		r.Session = int64(i)
		rs = append(rs, r)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		all.Add(rs[i%len(rs)])
	}
}
