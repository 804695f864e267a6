package watchers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/internal/jute"
)

// TestMain runs a helper if a test has started the test binary as one.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == HelperCommand {
		if err := ServeHelper(context.Background(), os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// testRunner returns a runner of the quick plan. Tests that run in parallel need different slots.
func testRunner(t *testing.T, slot int) *runner {
	r := &runner{plan: quick, work: t.TempDir(), out: t.TempDir(), progress: t.Output(),
		began: time.Now()}
	r.port += slot * 4 * (voters + r.agents)
	return r
}

func TestQuickPlanMeasuresEveryFaultWithoutLosses(t *testing.T) {
	t.Parallel()
	for slot, p := range quick.parts {
		t.Run(p.System, func(t *testing.T) {
			if _, err := os.Stat(jar); p.System == zooKeeper && err != nil {
				t.Skip("Debian's zookeeper package is not installed")
			}
			t.Parallel()
			r := testRunner(t, slot)
			r.parts = []part{p}
			if _, err := r.run(t.Context()); err != nil {
				t.Fatal(err)
			}
			stored, err := loadResults(r.out)
			if err != nil || len(stored) != 1 {
				t.Fatalf("stored results = %+v, %v; want one", stored, err)
			}
			got := stored[0]
			if got.part != p || got.Delivery <= 0 || got.Bytes.Voters <= 0 || got.Expiries != 0 {
				t.Errorf("result = %+v, want a delivery time and memory for %v, and no expiry", got, p)
			}
			if want := len(faultsOf(p.System)); len(got.Faults) != want {
				t.Errorf("the result has %d faults, want %d", len(got.Faults), want)
			}
			for _, o := range got.Faults {
				checkLosses(t, o, p.Clients, 0)
				if o.Delivery <= 0 || o.Pause <= 0 {
					t.Errorf("outcome = %+v, want a delivery time and a pause", o)
				}
				if o.Fault == "Crash an agent" && o.Disconnects < p.Clients/r.agents {
					t.Errorf("%s: %d disconnects, want that agent's share of the clients", o.Fault,
						o.Disconnects)
				}
			}
		})
	}
}

// checkLosses checks that every client was reached, and that exactly the first clients lost their
// sessions and znodes.
func checkLosses(t *testing.T, o outcome, clients, first int) {
	t.Helper()
	locks := func(n int) int { return (n + 99) / 100 }
	got := []loss{o.Sessions, o.Locks, o.Registrations}
	want := []loss{{first, clients}, {locks(first), locks(clients)}, {first / 10, clients / 10}}
	if !slices.Equal(got, want) {
		t.Errorf("%s: lost sessions, locks and registrations = %v, want %v", o.Fault, got, want)
	}
	if o.Unreached != 0 {
		t.Errorf("%s: %d clients missed a change, want 0", o.Fault, o.Unreached)
	}
}

// freezeClients stops the first helper until the cluster has deleted its clients' znodes.
func freezeClients(ctx context.Context, m *measurement, _ *fleet, _ *outcome) (time.Time, error) {
	// A session without znodes stays resumable if its last heartbeat came just after a time without
	// a quorum, such as the cluster's start. Let every client send later heartbeats first.
	sleep(ctx, m.timeout)
	s, err := m.watchers.status(query{Details: true})
	if err != nil {
		return time.Time{}, err
	}
	pid := m.watchers.pids()[0]
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return time.Time{}, err
	}
	defer syscall.Kill(pid, syscall.SIGCONT)
	// Sessions without znodes show no sign of their expiry, so also outlast them.
	m.outlastSessions(ctx, &outcome{})
	return time.Now(), m.poll(ctx, waitLimit, func() (string, error) {
		lost, err := m.lostClaims(ctx, s.Claims)
		if err != nil || len(lost) >= len(s.Claims)/2 {
			return "", err
		}
		return fmt.Sprintf("only %d of %d znodes are missing", len(lost), len(s.Claims)), nil
	})
}

// deleteZnodes deletes one lock and one registration, whose clients notice nothing.
func deleteZnodes(ctx context.Context, m *measurement, _ *fleet, _ *outcome) (time.Time, error) {
	return time.Now(), m.withVoter(ctx, 0, func(c *zk.Conn) error {
		for _, path := range []string{locksDir + "/" + clientName(0), serviceDir(1) + "/" + clientName(1)} {
			if _, err := c.Do(&jute.NodeOp{Op: jute.OpDelete, Path: path, Version: -1}, nil); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestRealLossesAreCounted(t *testing.T) {
	t.Parallel()
	measure := func(t *testing.T, p part, faults ...fault) []outcome {
		r := testRunner(t, len(quick.parts))
		binary, err := cluster.Binary(t.Context(), r.work)
		if err != nil {
			t.Fatal(err)
		}
		m := &measurement{runner: r, capacity: capacity{24 << 30, 1024}, result: result{part: p}}
		if err := m.run(t.Context(), binary, r.work, faults); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(r.work, "watchers-logs", p.String(), "0", "m1.log")); err != nil {
			t.Errorf("the logs were not saved after a loss: %v", err)
		}
		return m.result.Faults
	}
	freeze := fault{"Freeze half of the clients", freezeClients}
	t.Run(strata, func(t *testing.T) {
		got := measure(t, part{strata, 200}, freeze, fault{"Delete znodes", deleteZnodes})
		checkLosses(t, got[0], 200, 100)
		if o := got[1]; o.Sessions.Lost != 0 || o.Locks != (loss{1, 2}) || o.Registrations != (loss{1, 20}) {
			t.Errorf("outcome = %+v, want the loss of only one lock and one registration", o)
		}
	})
	t.Run(goClients, func(t *testing.T) {
		checkLosses(t, measure(t, part{goClients, 20}, freeze)[0], 20, 10)
	})
}

func TestFlagsSelectParts(t *testing.T) {
	got, err := selectParts(full.parts, []string{goClients, strata}, 500)
	if want := []part{{strata, 500}, {goClients, 500}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("selectParts = %v, %v; want %v", got, err, want)
	}
	if _, err := selectParts(full.parts, []string{"etcd"}, 0); err == nil {
		t.Error("selectParts accepted an unknown system")
	}
}

func TestEveryAgentGetsAnEqualShareOfEachRole(t *testing.T) {
	a := assignment{Count: 10_000}
	for i := range full.agents {
		a.Servers = append(a.Servers, fmt.Sprint(i))
	}
	shares := make(map[string]map[string]int)
	for _, c := range a.zooKeeperClients() {
		role := "none"
		if len(c.Ephemerals) > 0 {
			role = strings.Split(c.Ephemerals[0].Path, "/")[1]
		}
		if shares[role] == nil {
			shares[role] = make(map[string]int)
		}
		shares[role][c.Servers[0]]++
	}
	for role, want := range map[string]int{"locks": 5, "services": 50, "none": 445} {
		for _, server := range a.Servers {
			if got := shares[role][server]; got != want {
				t.Errorf("agent %s has %d clients with the role %s, want %d", server, got, role, want)
			}
		}
	}
}

func TestSavedResultReplacesOnlyItsOwnPartInTheReadme(t *testing.T) {
	r := &runner{out: t.TempDir()}
	readme := filepath.Join(r.out, "README.md")
	if err := os.WriteFile(readme, []byte("a\n"+readmeBegin+readmeEnd+"\nz\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	crash := outcome{Fault: "Crash", MovedAgents: 8, Leader: true, Locks: loss{1, 1000}, Unreached: 7}
	for _, res := range []result{
		{part: part{zooKeeper, 100_000}, Servers: 7, Delivery: 9},
		{part: part{strata, 100_000}, Servers: 20, Delivery: 5},
		{part: part{strata, 100_000}, Servers: 20, Delivery: 1, Faults: []outcome{crash}},
	} {
		if err := r.save(res); err != nil {
			t.Fatal(err)
		}
	}
	text, _ := os.ReadFile(readme)
	for part, want := range map[string]int{
		"| ZooKeeper, 7 observers | 100,000 | 9.00 s |":          1,
		"| Strata, 20 agents | 100,000 | 1.00 s |":               1,
		"| Crash (the leader, with 8 agents) | 0 | 1 of 1,000 |": 1,
		"| not to 7 clients |":                                   1,
		"5.00 s":                                                 0,
		readmeEnd + "\nz\n":                                      1,
	} {
		if got := strings.Count(string(text), part); got != want {
			t.Errorf("the README contains %q %d times, want %d:\n%s", part, got, want, text)
		}
	}
}

func TestTablesShowTheRangeOfTheLatestRuns(t *testing.T) {
	dir, p := t.TempDir(), part{goClients, 100}
	crash := func(lost int) []outcome { return []outcome{{Fault: "Crash", Locks: loss{lost, 9}}} }
	for _, r := range []result{
		{part: p, Delivery: 7},
		{part: p, CPUWeight: 8, Run: 2, Delivery: 9}, // from a previous measurement
		{part: p, CPUWeight: 8, Run: 0, Delivery: 2, Faults: crash(0)},
		{part: p, CPUWeight: 8, Run: 1, Delivery: 1},
		{part: p, CPUWeight: 8, Run: 1, Delivery: 1, Faults: crash(3)},
	} {
		if err := storeResult(dir, r); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := loadResults(dir)
	if err != nil || len(stored) != 3 {
		t.Fatalf("stored results = %+v, %v; want three", stored, err)
	}
	for _, want := range []string{
		"Go clients | 100 | 7.00 s |", "CPU weight 8 | 100 | 1.00–2.00 s |", "| Crash | 0 | 0–3 of 9 |",
	} {
		if got := tables(stored); !strings.Contains(got, want) {
			t.Errorf("the tables lack %q:\n%s", want, got)
		}
	}
}
