//go:build integration || long

package index

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
)

func snapshot(x *Index) (values map[string]string, age time.Duration) {
	x.View(func(v map[string]string, asOf time.Time) {
		values, age = maps.Clone(v), time.Since(asOf)
	})
	return values, age
}

// run runs the index until the returned function is called.
func run(t *testing.T, x *Index, client strata.Client) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- x.Run(ctx, client, "/jobs") }()
	return func() {
		cancel()
		if err := <-result; err != nil {
			t.Errorf("Run() = %v, want nil", err)
		}
	}
}

func commit(t *testing.T, client strata.Client, txn *data.Txn) {
	t.Helper()
	if _, err := txn.Commit(t.Context(), client); err != nil {
		t.Fatal(err)
	}
}

// checkCurrent waits for pending events, and checks that the index is fresh and has these values.
func checkCurrent(t *testing.T, x *Index, want map[string]string) {
	t.Helper()
	time.Sleep(3 * time.Second)
	values, age := snapshot(x)
	if !maps.Equal(values, want) {
		t.Errorf("values = %v, want %v", values, want)
	}
	if age > time.Second {
		t.Errorf("age = %v, want at most 1s", age)
	}
}

func TestIndexShowsOnlyWholeTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const renames = 50
		job := func(i int) string { return fmt.Sprint("/jobs/", i) }
		c := coordtest.NewCluster(t, 1, coordtest.Seed(1))
		commit(t, c.Node(0), new(data.Txn).Put(job(0), []byte("queued")))
		var x Index
		defer run(t, &x, c.Agent(c.AddAgent()))()
		checkCurrent(t, &x, map[string]string{job(0): "queued"})
		for i := range renames {
			commit(t, c.Node(0), new(data.Txn).Delete(job(i)).Put(job(i+1), []byte("queued")))
			for range 20 {
				time.Sleep(100 * time.Microsecond)
				if values, _ := snapshot(&x); len(values) != 1 {
					t.Fatalf("values = %v, want exactly one job", values)
				}
			}
		}
		checkCurrent(t, &x, map[string]string{job(renames): "queued"})
	})
}

func TestIndexAgesDuringPartitionAndCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outage = 5 * time.Second
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
		commit(t, c.Node(1), new(data.Txn).Put("/jobs/a", []byte("1")))
		var x Index
		defer run(t, &x, c.Node(0))()
		checkCurrent(t, &x, map[string]string{"/jobs/a": "1"})

		c.Isolate(0)
		time.Sleep(outage)
		commit(t, c.Node(1), new(data.Txn).Delete("/jobs/a").Put("/jobs/b", []byte("2")))
		if _, age := snapshot(&x); age < outage {
			t.Errorf("age at the isolated member = %v, want at least %v", age, outage)
		}
		c.Heal()
		c.WaitReady()
		checkCurrent(t, &x, map[string]string{"/jobs/b": "2"})
	})
}

func TestSecondRunDropsKeysDeletedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := coordtest.NewCluster(t, 1, coordtest.Seed(1)).Node(0)
		commit(t, node, new(data.Txn).Put("/jobs/a", []byte("1")))
		var x Index
		stop := run(t, &x, node)
		checkCurrent(t, &x, map[string]string{"/jobs/a": "1"})
		stop()
		commit(t, node, new(data.Txn).Delete("/jobs/a"))
		defer run(t, &x, node)()
		checkCurrent(t, &x, nil)
	})
}
