package zk_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/internal/jute"
)

func TestProbeCountsOnlyItsOwnWritesBesideOthers(t *testing.T) {
	server := serve(t)
	results, _ := drive(t, load.Spec{Kind: "probe", Servers: []string{server}, Root: "/bench",
		Keys: 1, Rate: 300, Pause: time.Millisecond, Duration: 500 * time.Millisecond})
	c, err := zk.Dial(t.Context(), server, zk.DialOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Disconnect()
	writes := func(path string) int64 {
		r, err := c.Do(&jute.NodeOp{Op: jute.OpExists, Path: path}, nil)
		if err != nil {
			t.Fatal(err)
		}
		var stat jute.Stat
		if err := stat.Decode(jute.NewDecoder(r.Body)); err != nil {
			t.Fatal(err)
		}
		return int64(stat.Version)
	}
	// The last write completes after the measurement.
	if got, want := results[0].Count, writes("/bench/keys/0/0")-1; got != want {
		t.Errorf("measured writes = %d, want %d", got, want)
	}
	if writes("/bench/background/keys/0/0") == 0 {
		t.Error("version of a background key = 0, want it to be written")
	}
}

func TestLibraryLockReportsDriversLatencyBesideBackgroundWrites(t *testing.T) {
	server := serve(t)
	results, _ := drive(t, load.Spec{
		Kind: "library-lock", Servers: []string{server}, Root: "/bench", Duration: time.Second,
		Background: 100, Command: []string{"sh", "-c", "while read -r x; do echo 100; done"},
	})
	latency, err := load.DecodeLatency(results[0].Latency)
	if err != nil {
		t.Fatal(err)
	}
	if got := latency.At(0.5); got != 100 {
		t.Errorf("median = %v, want the driver's 100ns", got)
	}
	c, err := zk.Dial(t.Context(), server, zk.DialOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Disconnect()
	r, err := c.Do(&jute.NodeOp{Op: jute.OpExists, Path: "/bench/background/keys/0/0"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var stat jute.Stat
	if err := stat.Decode(jute.NewDecoder(r.Body)); err != nil || stat.Version == 0 {
		t.Errorf("version of a background key = %d, %v; want it to be written", stat.Version, err)
	}
}
