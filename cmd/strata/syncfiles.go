package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/filesync"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/zkcompat/reload"
)

// followers keep files of this machine equal to values of the cluster, while a member or an agent
// runs. Which ones may change at any time, with the file of --config.
type followers struct {
	log  *slog.Logger
	want *reload.Value[fileSets]
	file string             // that of --config; empty: nothing changes
	stop context.CancelFunc // nil before Start
	work sync.WaitGroup

	mu  sync.Mutex
	all []*follower // guarded by mu
}

// lookAtFile is how often the file of --config is looked at.
const lookAtFile = time.Second

// open reads which files there are, with what belongs to them. again reads them again from a file;
// its name is empty if there is none.
func (f *followers) open(
	s fileSets, file string, again func() (fileSets, error), log *slog.Logger,
) (err error) {
	f.log, f.file = log, file
	files := []string{file}
	if file == "" {
		files, again = nil, func() (fileSets, error) { return s, nil }
	}
	f.want, err = reload.New(files, func() (fileSets, error) {
		s, err := again()
		for i := range s {
			if login := s[i].login; err == nil && login != "" {
				_, err = readLogin(login)
			}
		}
		return s, err
	}, log.With("key", "sync"))
	if err != nil {
		return fmt.Errorf("--sync: %w", err)
	}
	f.adjust(f.want.Get(), func(*follower) {})
	return nil
}

// Start implements server.FileSync.
func (f *followers) Start(node discovery.Reader) {
	ctx, stop := context.WithCancel(context.Background())
	f.stop = stop
	start := func(x *follower) { x.start(ctx, node) }
	for _, x := range f.now() {
		start(x)
	}
	f.work.Go(func() {
		defer f.adjust(nil, start)
		if f.file == "" {
			<-ctx.Done()
			return
		}
		look := time.NewTicker(lookAtFile)
		defer look.Stop()
		for {
			select {
			case <-look.C:
				f.adjust(f.want.Get(), start)
			case <-ctx.Done():
				return
			}
		}
	})
}

func (f *followers) now() []*follower {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.all)
}

// adjust ends what is not wanted any more, and then starts what is new: both may be about one file.
func (f *followers) adjust(want fileSets, start func(*follower)) {
	all := f.now()
	next := make([]*follower, len(want))
	for i := range want {
		j := slices.IndexFunc(all, func(x *follower) bool { return x.set.equal(&want[i]) })
		if j >= 0 {
			next[i] = all[j]
			all = slices.Delete(all, j, j+1)
		}
	}
	for _, x := range all {
		x.end()
	}
	for i := range next {
		if next[i] == nil {
			next[i] = &follower{set: &want[i], log: f.log}
			start(next[i])
		}
	}
	f.mu.Lock()
	f.all = next
	f.mu.Unlock()
}

// Stop implements server.FileSync.
func (f *followers) Stop() {
	if f.stop != nil {
		f.stop()
	}
}

// Wait implements server.FileSync. Running commands have a minute to finish.
func (f *followers) Wait() {
	f.work.Wait()
}

// Status implements server.FileSync.
func (f *followers) Status() (all []admin.File) {
	for _, x := range f.now() {
		all = append(all, x.status()...)
	}
	return all
}

// follower keeps the files of one set up to date.
type follower struct {
	set  *fileSet
	log  *slog.Logger
	stop context.CancelFunc // nil before start
	work sync.WaitGroup

	mu      sync.Mutex
	looked  bool      // the files were compared. Guarded by mu
	changed time.Time // when it has last changed them; zero: never. Guarded by mu
	problem string    // why they may be old; empty: they are not. Guarded by mu
	since   time.Time // of problem. Guarded by mu
	told    time.Time // when the log was last told of it. Guarded by mu
	output  string    // the last line of command output. Guarded by mu
}

func (x *follower) start(ctx context.Context, node discovery.Reader) {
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

func (x *follower) end() {
	if x.stop != nil {
		x.stop()
		x.work.Wait()
	}
}

// follow returns nil when ctx ends, or why it can't begin.
func (x *follower) follow(ctx context.Context, node discovery.Reader) error {
	tree, _, err := logIn(node, x.set.login, x.log)
	if err != nil {
		return err
	}
	c := x.set.Config
	c.Tree, c.Output, c.Logger = tree, x, x.log
	s, err := filesync.New(c)
	if err != nil {
		return err
	}
	s.Follow(ctx, func(changed []string, err error) {
		if s.Protected() { // command output may quote a secret: keep it out of the status
			x.mu.Lock()
			x.output = ""
			x.mu.Unlock()
		}
		x.report(changed, err)
	})
	return nil
}

// report notes how an attempt has ended.
func (x *follower) report(changed []string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	now := time.Now()
	if err == nil {
		if x.problem != "" {
			x.log.Info("files are up to date again", "files", x.set.names())
		}
		if len(changed) > 0 {
			x.changed = now
			x.log.Info("files have changed with the cluster", "files", changed)
		}
		x.looked, x.problem, x.output = true, "", ""
		return
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if x.output != "" {
		text, x.output = text+": "+x.output, ""
	}
	if x.problem == "" {
		x.since = now
	}
	if text != x.problem || now.Sub(x.told) >= time.Minute {
		x.problem, x.told = text, now
		x.log.Warn("files may be old", "files", x.set.names(), "err", text)
	}
}

func (s *fileSet) names() (files []string) {
	for _, t := range s.Targets {
		files = append(files, t.File)
	}
	return files
}

// Write logs command output.
func (x *follower) Write(b []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for line := range bytes.Lines(b) {
		if line = bytes.TrimSpace(line); len(line) > 0 {
			x.output = string(line[:min(len(line), 300)])
			x.log.Info("file sync command output", "files", x.set.names(), "line", x.output)
		}
	}
	return len(b), nil
}

func (x *follower) status() (all []admin.File) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, t := range x.set.Targets {
		f := admin.File{File: t.File, From: t.Path, Current: x.looked && x.problem == "",
			Problem: x.problem}
		if t.Template != "" {
			f.From = "@" + t.Template
		}
		if changed := x.changed; !changed.IsZero() {
			f.Changed = &changed
		}
		if since := x.since; x.problem != "" {
			f.Since = &since
		}
		all = append(all, f)
	}
	return all
}

// filesText is for people: a line for each file that may be old, and one for the others.
func filesText(files []admin.File) string {
	text, current := "", 0
	for i := range files {
		switch f := &files[i]; {
		case f.Problem != "":
			text += fmt.Sprintf("file      %s may be old since %s: %s\n", f.File,
				f.Since.Local().Format(time.DateTime),
				strings.TrimPrefix(f.Problem, "sync "+f.File+": "))
		case f.Current:
			current++
		}
	}
	if len(files) > 0 {
		text = fmt.Sprintf("files     %d of %d are as the cluster says\n", current, len(files)) +
			text
	}
	return text
}
