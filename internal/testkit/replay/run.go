package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/testkit/limits"
	"github.com/strata-coord/strata/internal/testkit/ramdisk"
)

const (
	// defaultMaxPause is below the smallest margin of a lease. The checkers assume that a holder
	// reacts within that margin.
	defaultMaxPause = 90 * time.Millisecond
	// maxHeap limits the bytes that a run allocates, none of which are freed.
	maxHeap = 8 << 30
	// runTimeout stops a run that is stuck. The tests' own watchdogs cannot, because no real timer
	// fires during a bubble.
	runTimeout = 10 * time.Minute
)

// run is one process, which runs one seed of a search.
type run struct {
	binary    string
	search    search
	seed      uint64
	maxPause  time.Duration
	trace     bool // print the pauses
	testFlags []string
	limits    string // the value of limits.Variable; empty unless the search reaches the limits
}

// execute runs the process. It returns an error only if that yields no result.
func (r run) execute(ctx context.Context) (result, error) {
	dir, err := os.MkdirTemp(ramdisk.Dir(), "replay")
	if err != nil {
		return result{}, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a leftover directory affects no other run
	// A pipe could fill up, and block the writing goroutine depending on real time.
	output, err := os.Create(filepath.Join(dir, "output"))
	if err != nil {
		return result{}, err
	}
	defer output.Close()

	limited, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	cmd := exec.CommandContext(limited, r.binary, r.arguments()...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, r.environment(dir), output, output
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the stacks
	cmd.WaitDelay = 10 * time.Second
	exitErr := cmd.Run()
	if cmd.ProcessState == nil || ctx.Err() != nil {
		return result{}, fmt.Errorf("run seed %d of %s: %w", r.seed, r.search.name, errors.Join(context.Cause(ctx), exitErr))
	}
	if limited.Err() != nil {
		exitErr = fmt.Errorf("the run did not finish within %v", runTimeout)
	}

	text, err := os.ReadFile(output.Name())
	if err != nil {
		return result{}, err
	}
	res := parseOutput(string(text), r.search.tests, exitErr)
	res.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return res, nil
}

func (r run) arguments() []string {
	return append([]string{
		"-test.v", "-test.parallel=1", "-test.run=^(" + strings.Join(r.search.tests, "|") + ")$",
		fmt.Sprint("-search.safety=", !r.search.reachesLimits()), "-search.replay",
		fmt.Sprintf("-%s.seed=%d", r.search.name, r.seed), fmt.Sprintf("-%s.seeds=1", r.search.name),
	}, r.testFlags...)
}

// environment returns all variables of the process, which inherits none.
func (r run) environment(dir string) []string {
	// Paths appear in map keys and in messages. Linux has a name for dir that is the same in every
	// run.
	const ownDir = "/proc/self/cwd"
	if _, err := os.Stat(ownDir); err == nil {
		dir = ownDir
	}
	// Some bugs need many disturbances, and others a cluster that makes progress.
	rates := rand.New(rand.NewPCG(r.seed, 0))
	pick := func(choices ...int) int { return choices[rates.IntN(len(choices))] }
	return []string{
		"TMPDIR=" + dir, "PWD=" + dir, "TZ=UTC", "GOMAXPROCS=1", "GOGC=off",
		"STRATA_TEST_LOG=1", // in every run, so that showing the logs cannot change one
		fmt.Sprint("REPLAY_SEED=", r.seed),
		fmt.Sprint("REPLAY_YIELD_RATE=", pick(4, 20, 100)),
		fmt.Sprint("REPLAY_PAUSE_RATE=", pick(300, 3000, 30000)),
		fmt.Sprint("REPLAY_FAVOR_RATE=", pick(8, 16, 64)),
		fmt.Sprint("REPLAY_MAX_PAUSE=", r.maxPause.Nanoseconds()),
		fmt.Sprint("REPLAY_MAX_HEAP=", int64(maxHeap)),
		fmt.Sprint("REPLAY_TRACE=", r.trace),
		limits.Variable + "=" + r.limits,
	}
}

// result describes a finished run.
type result struct {
	digest  string
	failure error // nil if the run has passed
	output  string
	checked map[string]int // by test and subject; see longtest.Coverage
	misses  []string       // the liveness failures, which do not fail a run
	crossed []string       // the limits that the run has crossed
	cpu     time.Duration
}

var (
	digestLine   = regexp.MustCompile(`replay: digest 0x\w+ after \d+ points and \d+ pauses`)
	checkedLine  = regexp.MustCompile(`(?m): (Test\w+) checked (\d.*)$`)
	livenessLine = regexp.MustCompile(`\S+ ignores a liveness failure: .*`)
)

// parseOutput evaluates a run of the given tests. Like .ci/safety, it requires that each test
// passes and reports what it has checked. The digest covers the runtime's digest, those counts and
// the verdict.
func parseOutput(output string, tests []string, exitErr error) result {
	res := result{output: output, failure: exitErr, checked: make(map[string]int)}
	fail := func(format string, args ...any) {
		if res.failure == nil {
			res.failure = fmt.Errorf(format, args...)
		}
	}
	var schedule string
	reported := make(map[string]bool)
	for line := range strings.Lines(output) {
		if _, name, ok := strings.Cut(line, limits.CrossedPrefix); ok {
			res.crossed = append(res.crossed, strings.TrimSpace(name))
		}
		if isTrace(line) && !strings.HasPrefix(line, "replay: digest") {
			continue
		}
		if match := digestLine.FindString(line); match != "" {
			schedule = match
		} else if match := livenessLine.FindString(line); match != "" {
			res.misses = append(res.misses, match)
		} else if match := checkedLine.FindStringSubmatch(line); match != nil {
			reported[match[1]] = true
			for item := range strings.SplitSeq(match[2], ", ") {
				count, subject, _ := strings.Cut(item, " ")
				n, _ := strconv.Atoi(count) // a malformed count is reported as missing coverage
				res.checked[subject+" in "+match[1]] += n
			}
		}
	}
	for _, test := range tests {
		if !reported[test] || !strings.Contains(output, "--- PASS: "+test+" ") {
			fail("%s did not pass, or did not report what it has checked", test)
		}
	}
	if strings.Contains(output, "--- SKIP: ") {
		fail("a test was skipped")
	}
	if schedule == "" {
		fail("the runtime printed no digest")
	}
	sum := sha256.Sum256(fmt.Append(nil, schedule, res.checked, res.failure == nil))
	res.digest = fmt.Sprintf("%x", sum[:8])
	return res
}

// isTrace reports whether a line of output is a node's log record, or part of the runtime's trace.
func isTrace(line string) bool {
	return strings.HasPrefix(line, "time=") || strings.HasPrefix(line, "replay: at ") ||
		strings.HasPrefix(line, "replay: digest ") || strings.HasPrefix(line, limits.CrossedPrefix)
}
