package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/testkit/replay/overlay"
)

const usage = `Usage: .ci/replay [FLAG...] [SEARCH...] [-- TEST-FLAG...]

Runs the searches of the stage "safety" on a deterministic Go runtime, one seed per process. A seed
also yields and pauses goroutines at locks, and repeats its run exactly. The first call compiles the
standard library and all dependencies again. In the searches "order" and "holders", a seed also
shrinks the product's limits. See docs/internals/fault-testing.md.

  .ci/replay                             all searches, on the seeds of the stage "safety"
  .ci/replay -seed 500 -time 10m order   new seeds of one search, for ten minutes
  .ci/replay -seed 7 -trace order        repeat one seed, and print its logs and pauses

Searches: %s

`

// search is a row of the table in .ci/safety.
type search struct {
	pkg   string
	name  string // the prefix of its flags
	seeds uint64 // how many seeds the stage "safety" runs
	tests []string
}

// reachesLimits reports whether the seeds of a search shrink the product's limits. Such a search
// also adds load, and its liveness failures count.
func (s search) reachesLimits() bool { return s.name == "order" || s.name == "holders" }

// parseSearches parses the output of .ci/safety --list.
func parseSearches(table string) ([]search, error) {
	var searches []search
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 {
			return nil, fmt.Errorf("parse the search %q: want a package, a name, a count and tests", line)
		}
		seeds, err := strconv.ParseUint(fields[2], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("parse the search %q: %w", line, err)
		}
		searches = append(searches, search{fields[0], fields[1], seeds, fields[3:]})
	}
	return searches, nil
}

// options holds the command line.
type options struct {
	searches    []search
	seed        uint64
	seeds       uint64        // if 0, budget or else the search's own count applies
	budget      time.Duration // for each search
	runs        uint
	maxPause    time.Duration
	trace       bool
	userOverlay string
	realLimits  []string // the groups of limits that no seed shrinks
	testFlags   []string
}

// parseOptions parses the command line. For -h, it writes the usage to help, and returns
// flag.ErrHelp.
func parseOptions(args []string, all []search, help io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("replay", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.Uint64Var(&o.seed, "seed", 1, "the first seed; without -seeds or -time, the only one")
	flags.Uint64Var(&o.seeds, "seeds", 0, "the number of consecutive seeds for each search")
	flags.DurationVar(&o.budget, "time", 0, "start new seeds of each search for this long")
	flags.UintVar(&o.runs, "runs", 1, "run each seed this often, and fail if its digests differ")
	flags.DurationVar(&o.maxPause, "pause", defaultMaxPause, "the longest pause; 0 leaves only the yields")
	flags.BoolVar(&o.trace, "trace", false, "print the tests' output, the nodes' logs and the pauses")
	flags.StringVar(&o.userOverlay, "overlay", "", "a `file` for go build -overlay, such as one with a deliberate bug")
	flags.Func("real", "keep the real values of these `groups` of limits, separated by commas: "+
		strings.Join(overlay.Groups(), ", "), func(list string) error {
		for name := range strings.SplitSeq(list, ",") {
			if !slices.Contains(overlay.Groups(), name) {
				return fmt.Errorf("unknown group %q", name)
			}
			o.realLimits = append(o.realLimits, name)
		}
		return nil
	})

	var known, names []string
	for _, s := range all {
		known = append(known, s.name)
	}
	if i := slices.Index(args, "--"); i >= 0 {
		args, o.testFlags = args[:i], args[i+1:]
	}
	for { // flags can follow the names
		err := flags.Parse(args)
		if errors.Is(err, flag.ErrHelp) {
			fmt.Fprintf(help, usage, strings.Join(known, ", "))
			flags.SetOutput(help)
			flags.PrintDefaults()
		}
		if err != nil {
			return o, err
		}
		if flags.NArg() == 0 {
			break
		}
		names, args = append(names, flags.Arg(0)), flags.Args()[1:]
	}

	given := make(map[string]bool)
	flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
	switch {
	case o.seed == 0:
		return o, errors.New("-seed must be at least 1, because the searches derive seed 0 from the clock")
	case given["seeds"] && given["time"]:
		return o, errors.New("-seeds and -time exclude each other")
	case given["seeds"] && o.seeds == 0, given["time"] && o.budget <= 0, o.runs == 0:
		return o, errors.New("-seeds, -time and -runs must be positive")
	case o.maxPause < 0:
		return o, errors.New("-pause must not be negative")
	case given["seed"] && !given["seeds"] && !given["time"]:
		o.seeds = 1
	}

	if len(names) == 0 {
		names = known
	}
	for _, name := range names {
		i := slices.IndexFunc(all, func(s search) bool {
			return s.name == name || slices.Equal(s.tests, []string{name})
		})
		if i < 0 {
			return o, fmt.Errorf("unknown search %q: use one of %s", name, strings.Join(known, ", "))
		}
		o.searches = append(o.searches, all[i])
	}
	return o, nil
}

// limits returns the value of limits.Variable for one run.
func (o options) limits(s search, seed uint64) string {
	if !s.reachesLimits() {
		return ""
	}
	var words []string
	for _, scale := range overlay.Scales(seed, o.realLimits) {
		words = append(words, scale.String())
	}
	return strings.Join(words, " ")
}

// repeatCommand returns the shell command that repeats one run.
func (o options) repeatCommand(s search, seed uint64) string {
	words := []string{".ci/replay", "-seed", fmt.Sprint(seed)}
	if o.maxPause != defaultMaxPause {
		words = append(words, "-pause", o.maxPause.String())
	}
	if o.userOverlay != "" {
		words = append(words, "-overlay", o.userOverlay)
	}
	if len(o.realLimits) > 0 {
		words = append(words, "-real", strings.Join(o.realLimits, ","))
	}
	words = append(words, s.name)
	if len(o.testFlags) > 0 {
		words = append(append(words, "--"), o.testFlags...)
	}
	for i, word := range words {
		if word == "" || strings.Trim(word, safeInShell) != "" {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

const safeInShell = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./=,"
