package interfaces

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/bench/discovery/driver/feature"
)

var putRow = feature.Row{Interface: feature.HTTP, Name: "put", Title: "Write", Small: 10, Unit: "keys"}

// costs returns a cell with times in milliseconds.
func costs(servers, client, latency float64) cell {
	return cell{Servers: servers / 1e3, Client: client / 1e3, Latency: latency / 1e3}
}

var failed = cell{err: errors.New("status 503:\n`busy`")}

func TestRatioComparesWithBestPeerAndMarksLosses(t *testing.T) {
	for name, test := range map[string]struct {
		cells map[string]cell
		want  string
	}{
		"win":            {map[string]cell{"strata": costs(1, 1, 1), "etcd": costs(7, 1, 1), "consul": costs(3, 1, 1)}, "0.50×"},
		"tie":            {map[string]cell{"strata": costs(1, 1, 1), "etcd": costs(1, 1, 1)}, "1.00×"},
		"loss to one":    {map[string]cell{"strata": costs(1, 5, 1), "etcd": costs(2, 1, 1), "consul": costs(9, 1, 1)}, "**2.00× loss**"},
		"a peer fails":   {map[string]cell{"strata": costs(1, 1, 1), "etcd": failed, "consul": costs(7, 1, 1)}, "0.25×"},
		"Strata fails":   {map[string]cell{"strata": failed, "etcd": costs(1, 1, 1)}, "**loss**"},
		"all peers fail": {map[string]cell{"strata": costs(1, 1, 1), "etcd": failed}, absent},
		"no peer":        {map[string]cell{"strata": costs(1, 1, 1)}, absent},
		"only peers":     {map[string]cell{"etcd": costs(1, 1, 1), "consul": costs(2, 1, 1)}, absent},
	} {
		if got := (line{cells: test.cells}).formatRatio(feature.Result.CPU); got != test.want {
			t.Errorf("%s: ratio = %q, want %q", name, got, test.want)
		}
	}
}

func TestOverheadComparesWithBaselineAndMarksMisses(t *testing.T) {
	for servers, want := range map[float64]string{3.2: "1.05× of 4 ms", 4: "**1.25× of 4 ms**"} {
		c := costs(servers, 1, 1)
		c.Baseline = 4e-3
		if got := (line{cells: map[string]cell{"strata": c}}).formatCPURatio(); got != want {
			t.Errorf("ratio = %q, want %q", got, want)
		}
	}
}

func TestResultsShowCostsGrowthLossesAndFailures(t *testing.T) {
	counted := costs(3, 1, 8)
	counted.Counted, counted.Trips, counted.Bytes = true, 2, 2048
	counted.Samples, counted.Spread = 2, 0.034
	dnsRow := feature.Row{Interface: feature.DNS, Name: "one", Title: "Resolve", Small: 1}
	got := formatResults([]line{
		{putRow, 10, map[string]cell{"strata": counted, "etcd": costs(4, 4, 2)}},
		{putRow, 1000, map[string]cell{"strata": costs(9, 3, 1), "etcd": costs(4, 4, 2), "consul": failed}},
		{dnsRow, 1, map[string]cell{"strata": failed, "consul": costs(2, 0, 2)}},
	}, nil)

	for _, want := range []string{
		"In 3 comparisons, Strata needs at most half of the best peer's CPU time in 1, and more than that peer in 2.",
		"Its latency is higher than the best peer's in 2.",
		"The worst CPU ratios: `dns-one`; `http-put` with 1,000 keys.",
		"## HTTP",
		"| `http-put`: Write | 10 keys | 4 ms ±3% (25%) | 8 ms (50%) | – | 0.50× |  | 8 ms / 2 ms / – | **4.00× loss** | 2 / – / – | 2 KiB / – / – |",
		"|  | 1,000 keys | 12 ms (25%) | 8 ms (50%) | failed | **1.50× loss** | 3× | 1 ms / 2 ms / failed | 0.50× |  |  |",
		"## DNS",
		"| `dns-one`: Resolve |  | failed | – | 2 ms | **loss** |  | failed / – / 2 ms | **loss** |  |  |",
		"- `http-put` with 1,000 keys, consul: `status 503: 'busy'`",
	} {
		if !slices.Contains(strings.Split(got, "\n"), want) {
			t.Errorf("the results lack the line\n%s\nin\n%s", want, got)
		}
	}
}

func TestNotesFollowTheTableOfTheirRow(t *testing.T) {
	const putNote, dnsNote = "- `http-put`: Two\n  lines.\n", "- `dns-one`: One line.\n"
	dnsRow := feature.Row{Interface: feature.DNS, Name: "one"}
	got := formatTables([]line{{row: putRow, size: 10}, {row: putRow, size: 1000}, {row: dnsRow}},
		parseNotes(dnsNote+"- `go-put`: Not measured.\n"+putNote))

	const heading = " |\n\nWhat the profiles show:\n\n"
	if want := heading + putNote + "\n## DNS"; !strings.Contains(got, want) {
		t.Errorf("tables = %q, want them to contain %q", got, want)
	}
	if want := heading + dnsNote; !strings.HasSuffix(got, want) {
		t.Errorf("tables = %q, want them to end with %q", got, want)
	}
}

func TestEveryNoteNamesARow(t *testing.T) {
	for id, note := range parseNotes(notes) {
		if !slices.ContainsFunc(feature.Rows, func(r feature.Row) bool { return r.ID() == id }) {
			t.Errorf("notes.txt: %q does not start with the ID of a row", note)
		}
	}
}

func TestSelectRows(t *testing.T) {
	rows, err := selectRows("dns,counter,dns-services")
	var got []string
	for _, row := range rows {
		got = append(got, row.ID())
	}
	if want := []string{"go-counter", "dns-instances", "dns-services"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("selectRows = %v, %v; want %v", got, err, want)
	}
	if _, err := selectRows("dns,typo"); err == nil {
		t.Error("selectRows accepts a text that matches no row")
	}
}
