package daemon

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/retry"
)

// fileSync runs the sync setting, which keeps local files in sync with znodes.
type fileSync struct {
	log *slog.Logger

	mu      sync.Mutex
	syncers []*fileSetSyncer // guarded by mu
}

func (f *fileSync) currentSyncers() []*fileSetSyncer {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.syncers)
}

// reconcileSyncers starts and stops syncers so that one runs for each configured set of files. It
// stops obsolete syncers first, because an old and a new one may write the same file.
func (f *fileSync) reconcileSyncers(want settings.FileSets, start func(*fileSetSyncer)) {
	all := f.currentSyncers()
	next := make([]*fileSetSyncer, len(want))
	for i := range want {
		j := slices.IndexFunc(all, func(x *fileSetSyncer) bool { return x.set.Equal(&want[i]) })
		if j >= 0 {
			next[i] = all[j]
			all = slices.Delete(all, j, j+1)
		}
	}
	for _, x := range all {
		x.stopAndWait()
	}
	for i := range next {
		if next[i] == nil {
			next[i] = &fileSetSyncer{set: &want[i], log: f.log}
			start(next[i])
		}
	}
	f.mu.Lock()
	f.syncers = next
	f.mu.Unlock()
}

func (f *fileSync) status() (all []admin.File) {
	for _, x := range f.currentSyncers() {
		all = append(all, x.status()...)
	}
	return all
}

// fileSetSyncer keeps the files of one set up to date.
type fileSetSyncer struct {
	set  *settings.FileSet
	log  *slog.Logger
	stop context.CancelFunc // nil before start
	work sync.WaitGroup

	mu       sync.Mutex
	compared bool      // whether the files have been compared yet; guarded by mu
	changed  time.Time // time of the last update, or zero; guarded by mu
	problem  string    // why the files may be stale; guarded by mu
	since    time.Time // when the problem began; guarded by mu
	loggedAt time.Time // when the problem was last logged; guarded by mu
	output   string    // the last line of command output; guarded by mu
}

func (x *fileSetSyncer) start(ctx context.Context, node discovery.Reader) {
	ctx, x.stop = context.WithCancel(ctx)
	x.work.Go(func() {
		for ctx.Err() == nil {
			err := x.follow(ctx, node)
			if err == nil {
				return
			}
			x.report(nil, err)
			_ = retry.Sleep(ctx, time.Minute) // the loop checks ctx
		}
	})
}

func (x *fileSetSyncer) stopAndWait() {
	if x.stop != nil {
		x.stop()
		x.work.Wait()
	}
}

// follow syncs until ctx is canceled. It returns an error only if it cannot start.
func (x *fileSetSyncer) follow(ctx context.Context, node discovery.Reader) error {
	tree, _, err := cli.LogIn(node, x.set.Login, x.log)
	if err != nil {
		return err
	}
	c := x.set.Config
	c.Tree, c.Output, c.Logger = tree, x, x.log
	s, err := filesync.New(c)
	if err != nil {
		return err
	}
	s.Follow(ctx, x.report)
	return nil
}

// report records and logs the result of a sync attempt. It logs an unchanged error at most once a
// minute.
func (x *fileSetSyncer) report(changed []string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	now := time.Now()
	if err == nil {
		if x.problem != "" {
			x.log.Info("file sync is working again after a failure", "files", x.set.Names())
		}
		if len(changed) > 0 {
			x.changed = now
			x.log.Info("file sync updated files", "files", changed)
		}
		x.compared, x.problem, x.output = true, "", ""
		return
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if x.output != "" {
		text, x.output = text+": "+x.output, ""
	}
	if x.problem == "" {
		x.since = now
	}
	if text != x.problem || now.Sub(x.loggedAt) >= time.Minute {
		x.problem, x.loggedAt = text, now
		x.log.Warn("file sync failed; files may be stale", "files", x.set.Names(), "err", text)
	}
}

// Write logs the output of the check and reload commands, line by line.
func (x *fileSetSyncer) Write(b []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for line := range bytes.Lines(b) {
		if line = bytes.TrimSpace(line); len(line) > 0 {
			x.output = string(line[:min(len(line), 300)])
			x.log.Info("output of a file sync check or reload command", "files", x.set.Names(), "line", x.output)
		}
	}
	return len(b), nil
}

func (x *fileSetSyncer) status() (all []admin.File) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, t := range x.set.Targets {
		f := admin.File{File: t.File, From: t.Path, Current: x.compared && x.problem == "",
			Problem: x.problem}
		if t.Template != "" {
			f.From = "@" + t.Template
		}
		if !x.changed.IsZero() {
			f.Changed = new(x.changed)
		}
		if x.problem != "" {
			f.Since = new(x.since)
		}
		all = append(all, f)
	}
	return all
}
