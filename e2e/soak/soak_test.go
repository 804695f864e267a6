//go:build long && linux

package soak

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"
)

var (
	runTime = flag.Duration("soak.time", time.Minute,
		"duration of the load, at least 1m; growth is judged only from 1h")
	outputDir = flag.String("soak.output", "",
		"directory that keeps the servers' logs and heap profiles (default: a temporary one)")
)

func TestResourcesLevelOff(t *testing.T) {
	run, output := *runTime, cmp.Or(*outputDir, t.TempDir())
	if run < time.Minute {
		t.Fatalf("-soak.time = %v, want at least 1m", run)
	}
	if err := os.MkdirAll(output, 0o700); err != nil {
		t.Fatal(err)
	}
	d := deploy(t, output)
	load, servers := newLoad(t, d), d.all()

	start := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), run)
	defer cancel()
	var tasks sync.WaitGroup
	for _, w := range load {
		tasks.Go(func() { w.run(ctx, t, start) })
	}
	histories := make([]history, len(servers))
	for i, s := range servers {
		tasks.Go(func() { histories[i] = s.observe(ctx, t, start, min(15*time.Second, run/30), output) })
	}
	restartInTurn(ctx, t, d, start, min(2*time.Minute, run/4))
	tasks.Wait()

	for _, s := range servers {
		if err := s.CheckRunning(); err != nil {
			t.Error(err)
		}
	}
	judgeProgress(t, load, run)
	judgeResources(t, servers, histories, run)
}

// restartInTurn restarts the servers that are not permanent until ctx is done. Each of them is
// alternately killed and stopped gracefully.
func restartInTurn(
	ctx context.Context, t *testing.T, d deployment, start time.Time, interval time.Duration,
) {
	servers := []*server{d.members[1], d.agents[1], d.members[2]}
	signals := []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}
	for n := 0; sleep(ctx, interval); n++ {
		s, signal := servers[n%len(servers)], signals[n%len(signals)]
		if err := s.CheckRunning(); err != nil {
			t.Error(err)
		}
		t.Logf("%v %s: restart (%v)", since(start), s.Name, signal)
		if err := s.restart(signal); err != nil {
			t.Errorf("%v %s: restart: %v", since(start), s.Name, err)
		}
	}
}

func judgeProgress(t *testing.T, load []*workload, run time.Duration) {
	rows := []string{"workload\trounds\tfailed\tlongest stall\tverdict"}
	for _, w := range load {
		p, verdict := &w.progress, "ok"
		if err := p.check(run, 5*time.Minute+2*w.interval); err != nil {
			verdict = "FAIL"
			t.Errorf("%s: %v", w.name, err)
		}
		rows = append(rows, fmt.Sprintf("%s\t%d\t%d\t%v\t%s",
			w.name, p.succeeded+p.failed, p.failed, p.longestStall(run), verdict))
	}
	logTable(t, rows)
}

func judgeResources(t *testing.T, servers []*server, histories []history, run time.Duration) {
	rows := []string{"server\tresource\tfirst\tfloor 1\tfloor 2\tfloor 3\tlast\tpeak\tlimit\tverdict"}
	for i, s := range servers {
		for _, l := range limits(s, histories[i], run) {
			sum := summarize(histories[i][l.resource], run)
			rule, err := fmt.Sprintf("floor %+.0f", l.growth), sum.checkGrowth(l.growth)
			if l.peak > 0 {
				rule, err = fmt.Sprintf("peak %.0f", l.peak), sum.checkPeak(l.peak)
			}
			if run >= fullRun {
				err = cmp.Or(sum.checkSampled(), err)
			}
			verdict := "ok"
			if l.peak == 0 && run < fullRun {
				verdict = "run too short"
			} else if err != nil {
				verdict = "FAIL"
				t.Errorf("%s of %s: %v", l.resource, s.Name, err)
			}
			rows = append(rows, fmt.Sprintf("%s\t%s\t%.0f\t%.0f\t%.0f\t%.0f\t%.0f\t%.0f\t%s\t%s",
				s.Name, l.resource, sum.first, sum.floors[0], sum.floors[1], sum.floors[2], sum.last,
				sum.peak, rule, verdict))
		}
	}
	logTable(t, rows)
}

// logTable logs rows whose cells are separated by tabs.
func logTable(t *testing.T, rows []string) {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(rows, "\n"))
	w.Flush()
	t.Logf("\n%s", &table)
}
