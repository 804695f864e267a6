package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/discovery"
)

var names = []string{"ann", "bob", "cat", "dan"}

// demo runs the scenario and prints its progress.
type demo struct {
	out     io.Writer
	begun   time.Time
	api     *discovery.Watcher
	callers *callers
}

func run(ctx context.Context, out io.Writer) (err error) {
	t := &demo{out: out, begun: time.Now()}
	dir, err := os.MkdirTemp("", "strata-discovery-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	if err := node.Ready(ctx); err != nil {
		return err
	}

	running := make(map[string]*process)
	defer func() {
		for _, p := range running {
			_ = p.signal(os.Kill) // the process may already have exited
		}
	}()
	for _, name := range names {
		if running[name], err = start(ctx, name, node.Addr().String()); err != nil {
			return err
		}
	}
	if t.api, err = discovery.Follow(ctx, node, service, confirm); err != nil {
		return err
	}
	defer t.api.Close()
	if err := t.waitForReady(ctx, names...); err != nil {
		return err
	}
	t.logf("Four instances are registered at %s. Calls per instance and protocol:", service)
	if t.callers, err = startCallers(ctx, node, t.api); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.callers.shutdown()) }()
	if err := t.printDistribution(ctx); err != nil {
		return err
	}
	return t.injectFaults(ctx, running)
}

// injectFaults hangs, terminates and kills instances, and shows where requests go after each step.
func (t *demo) injectFaults(ctx context.Context, running map[string]*process) error {
	for _, step := range []struct {
		begin string
		do    func() error
		left  []string // the instances that should be ready after the step
		end   string
	}{
		{"bob hangs: it accepts requests but does not respond.", running["bob"].toggleHang,
			[]string{"ann", "cat", "dan"},
			"Its health check failed. Pending calls were retried on other instances:"},
		{"bob resumes.", running["bob"].toggleHang, names,
			"It is healthy and receives calls again:"},
		{"cat receives SIGTERM, as in a rolling update.", func() error {
			return running["cat"].signal(syscall.SIGTERM)
		}, []string{"ann", "bob", "dan"}, "It drained its in-flight calls and exited:"},
		{"dan receives SIGKILL, so it cannot deregister.", func() error {
			_ = running["dan"].signal(os.Kill) // the exit error only reports the kill
			return nil
		}, []string{"ann", "bob"}, "The callers' probes detected that it accepts no connections:"},
	} {
		t.logf("%s", step.begin)
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.begin, err)
		}
		if err := t.waitForReady(ctx, step.left...); err != nil {
			return err
		}
		t.logf("%s", step.end)
		if err := t.printDistribution(ctx); err != nil {
			return err
		}
	}
	t.callers.mu.Lock()
	defer t.callers.mu.Unlock()
	t.logf("%d calls succeeded, and none failed.", t.callers.all)
	return nil
}

// waitForReady blocks until exactly the instances in want are ready.
func (t *demo) waitForReady(ctx context.Context, want ...string) error {
	for change := range t.api.Changes(ctx) {
		var ready []string
		for i := range change.Set.Ready() {
			ready = append(ready, i.ID)
		}
		if strings.Join(ready, " ") == strings.Join(want, " ") {
			return nil
		}
	}
	return context.Cause(ctx)
}

func (t *demo) logf(format string, args ...any) {
	fmt.Fprintf(t.out, "%5.1fs  %s\n", time.Since(t.begun).Seconds(), fmt.Sprintf(format, args...))
}

// minSamples is the number of responses per protocol to collect before printing a table.
const minSamples = 40

// printDistribution samples new requests and prints how many each instance served.
func (t *demo) printDistribution(ctx context.Context) error {
	c := t.callers
	c.resetCounts()
	for {
		if err := pause(ctx, 50*time.Millisecond); err != nil {
			return err
		}
		text, few := t.table()
		c.mu.Lock()
		failed := c.failed
		c.mu.Unlock()
		if failed != nil {
			return failed
		}
		if !few {
			_, err := fmt.Fprintln(t.out, text)
			return err
		}
	}
}

// table formats the response counts by protocol and instance. few reports whether any protocol has
// fewer than minSamples responses.
func (t *demo) table() (text string, few bool) {
	t.callers.mu.Lock()
	defer t.callers.mu.Unlock()
	for _, way := range protocols {
		sum := 0
		text += fmt.Sprintf("\n        %-4s", way)
		for _, name := range names {
			n := t.callers.answered[way][name]
			text += fmt.Sprintf("  %s %3d", name, n)
			sum += n
		}
		few = few || sum < minSamples
	}
	return text + "\n", few
}
