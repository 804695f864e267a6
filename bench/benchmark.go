package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/availability"
	"github.com/strata-coord/strata/bench/report"
)

// runBenchmark compares Strata with ZooKeeper and etcd. It saves the samples after each workload,
// so a run that is interrupted or killed loses none.
func runBenchmark(ctx context.Context, mode string, args []string) error {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	env, err := readEnvironment()
	if err != nil {
		return err
	}
	if !o.update && (o.only != "" || mode == modeQuick || mode == modeSmoke) {
		run, err := execute(ctx, mode, o, env, nil)
		if run == nil {
			return err
		}
		return errors.Join(err, report.WritePage(os.Stdout, run))
	}
	file := filepath.Join(env.out, "results.jsonl")
	merge := func(run *report.Run) *report.Run { return run }
	if o.update {
		stored, err := readRun(file)
		if err != nil {
			return fmt.Errorf("-update needs the results of an earlier run: %w", err)
		}
		merge = stored.UpdatedWith
	}
	save := func(run *report.Run) error { return writeFile(file, merge(run).Write) }
	run, err := execute(ctx, mode, o, env, save)
	if run == nil || len(run.Samples) == 0 {
		return err
	}
	return errors.Join(err, save(run), writeReports(merge(run), env.out))
}

// runComparison compares the working tree with a commit, which bench/run has already built.
func runComparison(ctx context.Context, commit string, args []string) error {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	env, err := readEnvironment()
	if err != nil {
		return err
	}
	run, err := execute(ctx, modeCompare, o, env, nil)
	if run == nil {
		return err
	}
	return errors.Join(err, report.WriteComparison(os.Stdout, run, commit, env.baseline.kind()))
}

// execute runs the plan of a mode in a temporary directory. The returned run is nil if the plan
// could not start, and partial if it was interrupted. If save is not nil, it receives the partial
// run after each workload.
func execute(ctx context.Context, mode string, o options, env environment,
	save func(*report.Run) error,
) (*report.Run, error) {
	p, err := newPlan(mode, o)
	if err != nil {
		return nil, err
	}
	work, err := os.MkdirTemp(env.work, "run-")
	if err != nil {
		return nil, err
	}
	run := &report.Run{When: time.Now(), Mode: mode, Machine: describeMachine(),
		Commit: env.commit, Build: env.strata.kind(), Peers: env.peers}
	r := &runner{plan: p, env: env, work: work, port: o.port, progress: os.Stderr}
	collect := func() { run.Samples, run.Notes, run.Took = r.samples, r.notes, time.Since(r.began) }
	if save != nil {
		r.checkpoint = func() error {
			collect()
			return save(run)
		}
	}
	if err = r.run(ctx); err != nil {
		r.notes = append(r.notes, fmt.Sprintf("The run was interrupted: %v.", err))
	}
	collect()
	if err == nil && slices.ContainsFunc(run.Samples, failed) {
		err = errors.New("the results are incomplete because a workload failed")
	}
	return run, errors.Join(err, os.RemoveAll(work))
}

func failed(s report.Sample) bool { return s.Failed != "" }

func readRun(name string) (*report.Run, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	run, err := report.Read(f)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return run, nil
}

// writeReports writes the results page and the chart to dir. If the parent directory has a README
// with the markers, it also replaces the text between them.
func writeReports(run *report.Run, dir string) error {
	err := errors.Join(
		writeFile(filepath.Join(dir, "RESULTS.md"),
			func(w io.Writer) error { return report.WritePage(w, run) }),
		writeFile(filepath.Join(dir, "results.svg"),
			func(w io.Writer) error { return report.WriteChart(w, run) }))
	if err != nil {
		return err
	}
	fmt.Fprintln(os.Stderr, "wrote RESULTS.md and results.svg in", dir)
	readme := filepath.Join(dir, "..", "README.md")
	text, err := os.ReadFile(readme)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	faults, err := availability.Summarize(dir)
	if err != nil {
		return err
	}
	updated, ok := report.UpdateReadme(string(text), run, faults)
	if !ok {
		fmt.Fprintf(os.Stderr, "skipped %s, which is missing or has no benchmark markers\n", readme)
		return nil
	}
	fmt.Fprintln(os.Stderr, "updating", readme)
	return os.WriteFile(readme, []byte(updated), 0o644)
}

// writeFile replaces a file atomically.
func writeFile(name string, write func(io.Writer) error) error {
	var b bytes.Buffer
	if err := errors.Join(write(&b), os.MkdirAll(filepath.Dir(name), 0o755)); err != nil {
		return err
	}
	if err := os.WriteFile(name+".tmp", b.Bytes(), 0o644); err != nil {
		return err
	}
	return os.Rename(name+".tmp", name)
}
