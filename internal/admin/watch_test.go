package admin

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// newWatchServer serves a tree with 300 znodes below /jobs. Its budget suffices for one watch of
// them, but not for two.
func newWatchServer(t *testing.T) (*downloadServer, data.Tree) {
	const znodes, budget = 300, 160 << 10
	tier := memtier.New(memtier.Options{})
	node, tree := apptier.View{Tree: tier}, new(httpapi.Tree)
	tree.Start(node)
	for i := range znodes {
		if _, err := data.Put(t.Context(), node, fmt.Sprint("/jobs/", i), nil); err != nil {
			t.Fatal(err)
		}
	}

	s := &downloadServer{pipeListener: make(pipeListener), t: t}
	cfg := Config{ResponseBytes: func() int64 { return budget }}
	web := &http.Server{Handler: FakeHandlerWith(t, cfg, tree.ServeWatch)}
	go web.Serve(s)
	t.Cleanup(func() {
		time.Sleep(time.Second) // net/http lingers before it closes a connection
		close(s.pipeListener)
		web.Close()
		tier.Close()
	})
	return s, node
}

// readInitialState returns the line that ends the initial state of the watch on c.
func readInitialState(t *testing.T, c net.Conn) string {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() && strings.Contains(lines.Text(), `"present"`) {
	}
	return lines.Text()
}

func TestWatchBeyondBudgetEndsWithErrorLineUntilStalledOneIsDisconnected(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s, _ := newWatchServer(t)
		expect := func(when, want string) {
			t.Helper()
			if got := readInitialState(t, s.start("GET", "/v1/tree/watch?path=/jobs")); !strings.Contains(got, want) {
				t.Errorf("%s: line = %s, want %s", when, got, want)
			}
		}
		expect("first watch", `{"event":"complete"`)
		expect("second watch", `{"event":"error","status":503,"error":"watch /jobs: this server has no memory`)
		time.Sleep(delivery.MaxPause + 2*time.Second) // the first client reads no heartbeat
		expect("after the first client has stalled", `{"event":"complete"`)
	})
}

func TestWatchIsChargedOnlyForPathsThatItHolds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s, node := newWatchServer(t)
		resp, err := http.ReadResponse(bufio.NewReader(s.start("GET", "/v1/tree/watch?path=/churn")), nil)
		if err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(resp.Body)
		await := func(err error, text string) {
			t.Helper()
			for err == nil && lines.Scan() {
				if strings.Contains(lines.Text(), text) {
					return
				}
			}
			t.Fatalf("the watch has ended before %s: %v", text, err)
		}
		for i := range 1000 {
			path := fmt.Sprint("/churn/", i)
			for _, value := range []string{"old", "new"} {
				_, err := data.Put(t.Context(), node, path, []byte(value))
				await(err, value)
			}
			await(data.Delete(t.Context(), node, path), "deleted")
		}
	})
}
