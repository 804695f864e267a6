package data_test

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

func TestTxnReadsSeeEarlierOperationsOnMembersAndAgents(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		ctx := t.Context()
		large := bytes.Repeat([]byte("l"), defaultMaxTxn+1)
		mustPut(t, nodes[0], "/config/large", large)
		for i, n := range nodes[2:] {
			path := fmt.Sprint("/app/", i)
			mustPut(t, n, path, []byte("old"))
			txn := new(data.Txn).Get(path).Put(path, []byte("new")).Get(path).Get(path+"/child").
				Check(path+"/child", data.IfMissing()).Create(path+"/q/", nil, data.Sequential()).
				Get("/config/large")
			got, err := txn.Do(ctx, n)
			if err != nil {
				t.Fatal(err)
			}
			if string(got[0].Value) != "old" || got[1].Path != path || string(got[2].Value) != "new" ||
				got[2].Stat != got[1].Stat || got[3].Exists() || got[5].Path != path+"/q/0000000000" {
				t.Errorf("results = %+v, want the old value, the write, the new value, no child and the first sequential path",
					got[:6])
			}
			if !bytes.Equal(got[6].Value, large) || int(got[6].Stat.DataLength) != len(large) {
				t.Errorf("large value has %d bytes, want %d", len(got[6].Value), len(large))
			}
			got[2].Value[0] = 'x'
			if value, _, err := data.Get(ctx, n, path); string(value) != "new" {
				t.Errorf("Get after modifying a result = %q, %v; want new", value, err)
			}
			_, err = new(data.Txn).Get("/services/a").Do(ctx, n)
			wantTxnError(t, err, tiers.ErrContract, 0, "/services/a")
		}
	})
}

func TestTxnReadIsAtomicWithWrite(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		// Each client swaps in its own values, so every value must be read exactly once.
		const rounds = 10
		mustPut(t, nodes[0], "/config/slot", []byte("-1"))
		seen := make([]int, rounds*len(nodes)+1)
		swap := func(n strata.Client, id int) {
			got, err := new(data.Txn).Get("/config/slot").
				Put("/config/slot", []byte(strconv.Itoa(id))).Do(t.Context(), n)
			if err != nil {
				t.Error(err)
				return
			}
			seen[id], _ = strconv.Atoi(string(got[0].Value))
		}
		var all sync.WaitGroup
		for i, n := range nodes {
			all.Go(func() {
				for round := range rounds {
					swap(n, i*rounds+round)
				}
			})
		}
		all.Wait()
		swap(nodes[0], len(seen)-1)
		slices.Sort(seen)
		if len(slices.Compact(slices.Clone(seen))) != len(seen) {
			t.Errorf("values read = %v, want each once", seen)
		}
	})
}

func TestTxnRoundTripsDoNotDependOnSize(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const latency = 10 * time.Millisecond
		c := seeded.NewCluster(t, 3)
		agent := c.Agent(c.AddAgent())
		c.WaitReady()
		c.SetLatency(latency, latency)
		for i, client := range []data.Tree{c.Node((c.Leader() + 1) % 3), agent} {
			for _, route := range []string{"/app", "/config"} {
				var txn data.Txn
				for k := range 700 { // more paths than one lookup request holds
					txn.Put(fmt.Sprintf("%s/%d/%d/leaf", route, i, k), nil)
				}
				start := time.Now()
				if _, err := txn.Commit(t.Context(), client); err != nil {
					t.Fatal(err)
				}
				// Each of three round trips has at most eight hops, including those to the quorum.
				if took := time.Since(start); took > 3*8*latency {
					t.Errorf("commit below %s through %T took %v, want at most %v", route, client, took, 3*8*latency)
				}
			}
		}
	})
}
