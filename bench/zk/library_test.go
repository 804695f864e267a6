package zk_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/zkcompat/jute"
)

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
