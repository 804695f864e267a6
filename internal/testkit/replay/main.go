// Command replay implements .ci/replay, which runs the random searches on a deterministic Go
// runtime. It must run in the root of the checkout. Package overlay explains the runtime.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/testkit/replay/overlay"
)

func main() {
	if err := replay(os.Args[1:], os.Stdout); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1) //nolint:forbidigo // this is a command
	}
}

func replay(args []string, out io.Writer) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	table, err := exec.CommandContext(ctx, ".ci/safety", "--list").Output()
	if err != nil {
		return fmt.Errorf("list the searches with .ci/safety: %w", err)
	}
	all, err := parseSearches(string(table))
	if err != nil {
		return err
	}
	o, err := parseOptions(args, all, out)
	if err != nil {
		return fmt.Errorf("%w (.ci/replay -h prints the usage)", err)
	}

	checkout, err := os.Getwd()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "replay")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a leftover directory affects no other run
	fmt.Fprintln(out, "building with the deterministic runtime; the first time takes several minutes")
	b, err := newBuilder(ctx, checkout, dir, o.userOverlay)
	if err != nil {
		return err
	}
	// All builds come first, so that the checkout can be edited during a long search.
	for _, s := range o.searches {
		if _, err := b.testBinary(ctx, s.pkg); err != nil {
			return err
		}
	}

	var failures []string
	for _, s := range o.searches {
		c := campaign{options: o, search: s, out: out, execute: func(seed uint64) (result, error) {
			return run{
				binary: b.binaries[s.pkg], search: s, seed: seed,
				maxPause: o.maxPause, trace: o.trace, testFlags: o.testFlags, limits: o.limits(s, seed),
			}.execute(ctx)
		}}
		if err := c.run(); err != nil {
			return err
		}
		failures = append(failures, c.failures...)
	}
	if len(failures) > 0 {
		return fmt.Errorf("the searches have failed:\n%s", strings.Join(failures, "\n"))
	}
	return nil
}

// campaign runs the seeds of one search.
type campaign struct {
	options options
	search  search
	out     io.Writer
	execute func(seed uint64) (result, error)

	seeds    uint64 // finished so far
	cpu      time.Duration
	checked  map[string]int  // summed over the seeds
	crossed  map[string]bool // the limits that any seed has crossed
	failures []string
}

// run continues after a seed has failed. It returns an error only if a seed cannot be run.
func (c *campaign) run() error {
	c.checked = make(map[string]int)
	c.crossed = make(map[string]bool)
	start := time.Now()
	for ; c.continues(start); c.seeds++ {
		if err := c.runSeed(c.options.seed + c.seeds); err != nil {
			return err
		}
	}

	fmt.Fprintf(c.out, "%s: %d seeds in %v, with %v of CPU time\n", c.search.name, c.seeds,
		time.Since(start).Round(time.Second), c.cpu.Round(time.Second))
	for _, subject := range slices.Sorted(maps.Keys(c.checked)) {
		fmt.Fprintf(c.out, "%10d %s\n", c.checked[subject], subject)
		// Fewer seeds than those of the stage "safety" need not reach every mechanism.
		if c.checked[subject] == 0 && c.seeds >= c.search.seeds {
			c.failures = append(c.failures,
				fmt.Sprintf("%d seeds checked no %s, want at least one", c.seeds, subject))
		}
	}
	if c.search.reachesLimits() {
		c.reportLimits()
	}
	return nil
}

// reportLimits lists the limits that no seed has crossed.
func (c *campaign) reportLimits() {
	all := overlay.Limits()
	fmt.Fprintf(c.out, "%s: the seeds crossed %d of %d limits\n", c.search.name, len(c.crossed), len(all))
	for _, name := range all {
		if !c.crossed[name] {
			fmt.Fprintln(c.out, "not crossed:", name)
		}
	}
}

func (c *campaign) continues(start time.Time) bool {
	switch {
	case c.options.seeds > 0:
		return c.seeds < c.options.seeds
	case c.options.budget > 0:
		return c.seeds == 0 || time.Since(start) < c.options.budget
	default:
		return c.seeds < c.search.seeds
	}
}

func (c *campaign) runSeed(seed uint64) error {
	command := c.options.repeatCommand(c.search, seed)
	var digest string
	for i := range c.options.runs {
		res, err := c.execute(seed)
		if err != nil {
			return err
		}
		c.cpu += res.cpu
		if i == 0 {
			digest = res.digest
			c.record(res, command)
		}
		verdict := "ok  "
		if res.failure != nil {
			verdict = "FAIL"
		}
		fmt.Fprintf(c.out, "%s digest %s %5.1fs  %s\n", verdict, res.digest, res.cpu.Seconds(), command)
		if res.digest != digest {
			c.failures = append(c.failures,
				fmt.Sprintf("%s: the digests %s and %s differ: compare two runs with -trace", command, digest, res.digest))
			break
		}
	}
	return nil
}

// record adds the first run of a seed to the totals, and prints the output that is of interest.
func (c *campaign) record(res result, command string) {
	for subject, n := range res.checked {
		c.checked[subject] += n
	}
	for _, name := range res.crossed {
		c.crossed[name] = true
	}
	if res.failure != nil {
		c.failures = append(c.failures, fmt.Sprintf("%s: %v", command, res.failure))
	}
	switch {
	case c.options.trace:
		fmt.Fprint(c.out, res.output)
	case res.failure != nil:
		for line := range strings.Lines(res.output) {
			if !isTrace(line) {
				fmt.Fprint(c.out, line)
			}
		}
		fmt.Fprintln(c.out, "Add -trace to the following command for the nodes' logs and the pauses.")
	default:
		for _, miss := range res.misses {
			fmt.Fprintln(c.out, miss)
		}
	}
}
