// Package filesync keeps local files in sync with znode values and templates. It implements "strata
// config sync" and the --sync flag.
//
// Create a [Syncer] with [New]. Then call [Syncer.Sync] to update the files once, [Syncer.Follow]
// to keep them updated, or [Syncer.Diff] to preview the changes.
//
// Every pass renders the desired content, compares it with the disk, validates and installs the
// differences, and reloads the service. Watches only make a pass start sooner, so a missed event, a
// local edit or a failed step is corrected by a later pass. The files of one Syncer are updated and
// rolled back together.
package filesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"text/template"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/stagedread"
	"github.com/strata-coord/strata/tiers"
)

// Target is a file and the source of its content. Exactly one of Path and Template is set.
type Target struct {
	Path     string // znode that holds the content
	Template string // local template file
	File     string
}

// Config configures a Syncer. Tree and Targets are required.
type Config struct {
	Tree    tiers.Provider
	Targets []Target
	Render  bool // treat znode values as templates
	// Mode is the mode of all files. If zero, existing files keep their mode and new files get
	// 0644, or 0600 if they are rendered from a znode that is not world-readable. A pass then
	// fails if the existing file for such content is world-readable.
	Mode fs.FileMode
	// Owner is USER or USER:GROUP. If empty, existing files keep their owner if the process may set
	// it. An update fails if it cannot keep a group whose rights differ from those of others. On
	// Linux, existing files also keep their POSIX ACL.
	Owner      string
	AllowEmpty bool // accept empty content, which is otherwise an error

	// Check is a shell command that validates a file before it is installed. STRATA_FILE names the
	// candidate and STRATA_TARGET its destination.
	Check string
	// Exec is a shell command that reloads the service after a change or a rollback. STRATA_FILES
	// lists the affected files, one per line.
	Exec string
	// Signal, such as HUP, is sent after Exec to the process whose ID is the first line of PIDFile.
	Signal, PIDFile string
	// HookTimeout limits each run of Check and Exec, and can be up to 24 hours. If zero, it is one
	// minute. Once the Syncer's context is canceled, Check is killed immediately, and Exec after at
	// most a minute.
	HookTimeout time.Duration

	// Output receives the output of Check and Exec. That is discarded if Output is nil, or once the
	// Syncer has read a znode that is not world-readable.
	Output io.Writer
	Logger *slog.Logger // receives warnings; if nil, they are discarded
}

const (
	minInterval    = time.Second      // minimum time between passes, to batch changes
	resyncInterval = 30 * time.Second // maximum time between passes, to detect local edits
	minRetryDelay  = 2 * time.Second
	maxRetryDelay  = time.Minute
	// maxOutageDelay replaces maxRetryDelay while the cluster is unavailable. No event reports the
	// end of an outage, during which a fail-closed service has no instances. A failed update keeps
	// the longer delay, because each attempt can restart the service.
	maxOutageDelay = 5 * time.Second
	probeInterval  = 250 * time.Millisecond // how often to check the service and the quorum
)

// Syncer reconciles one set of files. It is not safe for concurrent use.
type Syncer struct {
	cfg     Config
	owner   ownership     // from Config.Owner
	grace   time.Duration // shutdownGrace, except in tests
	tempDir string        // os.TempDir, except in tests
	files   []*managedFile
	values  *config.Reader
	library template.FuncMap
	watches *watchSet // nil unless Follow is running

	acls      map[string]aclState // ACL state of the znodes read by the last pass
	parts     []tiers.Part        // see renderer.parts; of the last pass that had a quorum
	protected bool                // a value that is not world-readable has ever been read
	rendered  bool                // a pass has rendered all files, so protected is meaningful
	lastRead  stagedread.View     // the view from which the last pass has read; nil before the first
	reverted  bool                // no pass has succeeded since revertStage restored the files
	reloaded  bool                // the current pass has attempted a reload
	locked    bool                // the current pass has locked the files
	updateErr error               // the failure of the last pass's replay or pending reload
	// unsignaled is the state of the PID file when the reload signal last could not be sent because
	// the service was not running. It is nil if no signal remains to be sent.
	unsignaled *pidState
	servicePID int // the monitored process; 0 if none is known to be running
}

// New validates c and returns a Syncer. It does not modify any file.
func New(c Config) (*Syncer, error) {
	if c.Output == nil {
		c.Output = io.Discard
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.HookTimeout = cmp.Or(c.HookTimeout, defaultHookTimeout)
	if c.HookTimeout < 0 || c.HookTimeout > maxHookTimeout {
		return nil, fmt.Errorf("--hook-timeout %v: want a positive duration of at most 24h", c.HookTimeout)
	}
	s := &Syncer{cfg: c, grace: shutdownGrace, tempDir: os.TempDir(), owner: ownership{-1, -1},
		values: config.NewReader(c.Tree, nil), library: newLibrary()}
	seen := make(map[string]bool)
	for _, t := range c.Targets {
		file, err := resolveLinks(t.File)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", t.File, err)
		}
		if seen[file] {
			return nil, fmt.Errorf("file %s is a sync target more than once", t.File)
		}
		seen[file] = true
		t.File = file
		s.files = append(s.files, &managedFile{Target: t, dirAttrs: make(map[string]attributes)})
	}
	if len(seen) == 0 {
		return nil, errors.New("no files to sync")
	}
	if (c.Signal == "") != (c.PIDFile == "") {
		return nil, errors.New("--signal and --pid-file must be used together")
	}
	if c.Signal != "" {
		if _, err := parseSignal(c.Signal); err != nil {
			return nil, err
		}
	}
	return s, s.owner.parse(c.Owner)
}

// Diff returns the changes that Sync would make, as unified diffs.
func (s *Syncer) Diff(ctx context.Context) (string, error) {
	desired, err := s.render(ctx)
	if err != nil {
		return "", err
	}
	changes, err := s.plan(ctx, desired)
	var text strings.Builder
	for _, c := range changes {
		text.WriteString(c.diff())
	}
	return text.String(), err
}

// Sync reconciles the files once and returns those that it updated. Without a quorum it fails, but
// can still update the service instances in the files of an earlier call.
func (s *Syncer) Sync(ctx context.Context) (changed []string, err error) {
	// Check whether the service has exited before reloading it, because a supervisor may already
	// have replaced the process.
	if s.serviceExited() {
		s.cfg.Logger.Warn("service exited", "pid", s.servicePID, "pid_file", s.cfg.PIDFile)
		s.values.Report(ctx, fmt.Errorf("%w: process %d exited", config.ErrServiceDown, s.servicePID))
		s.servicePID = 0
	}
	for {
		updated, err := s.reconcile(ctx)
		for _, file := range updated {
			if !slices.Contains(changed, file) {
				changed = append(changed, file)
			}
		}
		if s.reverted && s.lastRead != nil && !s.hasUnfinishedUpdate() {
			s.lastRead.ReportReverted(ctx)
		}
		result := err
		if err == nil && s.cfg.Signal != "" && !s.findService() {
			result = config.ErrServiceDown
		}
		if !s.values.Report(ctx, result) {
			return changed, err
		}
		if err != nil {
			s.cfg.Logger.Warn("file sync failed with the values of a staged release; retrying with the previous values", "err", err)
		}
	}
}

// reconcile runs one pass: it renders the desired content and updates the files to match.
func (s *Syncer) reconcile(ctx context.Context) (changed []string, err error) {
	s.removeAbandonedTrees()
	s.reloaded = false
	s.updateErr = nil
	defer s.unlock()
	desired, err := s.render(ctx)
	unavailable := retry.Transient(err)
	if s.hasUnfinishedUpdate() {
		if err := s.lock(ctx); err != nil {
			return nil, err
		}
	}
	if err == nil {
		changed, err = s.converge(ctx, desired)
	}
	if ctx.Err() != nil || errors.Is(err, errLocked) {
		return changed, err
	}
	// If the update failed, still undo a stage that was rolled back, and recreate the files that
	// were deleted locally. In either case, retry any reload of the service that is still pending.
	if err != nil && !retry.Transient(err) {
		var revertErr error
		changed, revertErr = s.revertStage(ctx)
		err = errors.Join(err, revertErr)
	}
	if err != nil {
		if err := s.restoreDeleted(ctx); err != nil {
			s.cfg.Logger.Warn("file sync failed to recreate files that were deleted locally", "err", err)
		}
	}
	if unavailable {
		changed, s.updateErr = s.applyReplayed(ctx, desired)
	}
	if !s.reloaded {
		reloadCtx, cancel := withGrace(ctx, s.grace)
		defer cancel()
		s.updateErr = errors.Join(s.updateErr, s.reload(reloadCtx, nil))
	}
	return changed, errors.Join(err, s.updateErr)
}

// converge updates the files that differ from their desired content.
func (s *Syncer) converge(ctx context.Context, desired []content) (changed []string, err error) {
	if s.locked {
		if err := s.recoverInterrupted(); err != nil {
			return nil, err
		}
	}
	changes, err := s.plan(ctx, desired)
	if err != nil {
		return nil, err
	}
	if len(changes) > 0 && !s.locked {
		if err := s.lock(ctx); err != nil {
			return nil, err
		}
		return s.converge(ctx, desired) // another process may have changed the files meanwhile
	}
	hasFallback := slices.ContainsFunc(s.files, func(f *managedFile) bool { return f.lastGood != nil })
	if err := s.apply(ctx, changes, hasFallback); err != nil {
		return nil, err
	}
	s.reverted = false
	for i, f := range s.files {
		f.lastGood = &desired[i]
		err = errors.Join(err, s.updateStage(ctx, f, desired[i].staged))
	}
	return fileNames(changes), err
}

// restoreDeleted recreates missing files from the last good content. It leaves edited files alone,
// so that an operator can intervene during an outage.
//
// Large values are not held in memory, so their files cannot be recreated while the cluster is
// unreachable.
func (s *Syncer) restoreDeleted(ctx context.Context) error {
	var changes []*change
	for _, f := range s.files {
		if f.lastGood == nil || fileExists(f.File) {
			continue
		}
		if err := s.lock(ctx); err != nil {
			return err
		}
		good := *f.lastGood
		good.staged = nil // recreating a file does not begin a stage
		c, err := s.planFile(ctx, f, good)
		if err != nil {
			return err
		}
		if c != nil {
			changes = append(changes, c)
		}
	}
	return s.apply(ctx, changes, false)
}

// Follow reconciles the files until ctx is done, retrying failures with backoff. It calls report
// after the first pass and after each pass that changes a file, fails, or follows a failure.
func (s *Syncer) Follow(ctx context.Context, report func(changed []string, err error)) {
	if ctx.Err() != nil {
		return
	}
	s.watches = newWatchSet(s.cfg.Tree.Tier())
	defer s.watches.close()
	// Keep one config.Reader open across syncs. Closing it would make a gradual configuration
	// rollout treat this host as a failed canary.
	stages := notify.NewSignal()
	s.values = config.NewReader(s.cfg.Tree, stages)
	defer s.values.Close()
	healthy, unavailable := false, false
	loop := notify.Loop{
		Backoff: retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay, Jitter: retry.NoJitter},
		Wait: func(ctx context.Context, retryAfter time.Duration) {
			if unavailable && s.updateErr == nil {
				retryAfter = min(retryAfter, maxOutageDelay)
			}
			s.waitForChange(ctx, cmp.Or(retryAfter, resyncInterval), stages)
		},
	}
	_ = loop.Run(ctx, func() (bool, error) { // returns only when ctx is canceled
		changed, err := s.Sync(ctx)
		if ctx.Err() == nil && (!healthy || err != nil || len(changed) > 0) {
			report(changed, err)
		}
		healthy, unavailable = err == nil, errors.Is(err, tiers.ErrUnavailable)
		return false, err
	})
}

// waitForChange blocks until a dependency changes, for at least minInterval and at most timeout.
// It also returns when the service exits, or the node regains its quorum.
func (s *Syncer) waitForChange(ctx context.Context, timeout time.Duration, stages notify.Signal) {
	latest, earliest := time.After(timeout), time.After(minInterval)
	quorumLost := tiers.Alone(s.cfg.Tree)
	var probe <-chan time.Time
	if s.servicePID != 0 || quorumLost {
		probe = time.Tick(probeInterval)
	}
	for changed := false; !changed; {
		select {
		case <-probe:
			if s.serviceExited() || quorumLost && !tiers.Alone(s.cfg.Tree) {
				return
			}
		case <-stages:
			changed = s.values.Concerned(ctx)
		case <-s.watches.wake:
			changed = true
		case <-latest:
			return
		case <-ctx.Done():
			return
		}
	}
	select {
	case <-earliest:
	case <-ctx.Done():
	}
}
