package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/reload"
)

// configPollInterval is how often the --config file is checked for changes.
const configPollInterval = time.Second

// reloader implements server.FileSync. It runs the settings sync and services, and reloads them
// when the --config file changes.
type reloader struct {
	file     string // the --config file; empty if the settings are fixed
	desired  *reload.Value[settings.Reloadable]
	files    fileSync
	services registrar
	stop     context.CancelFunc // nil before Start
	work     sync.WaitGroup

	// These fields belong to the goroutine of Start.
	polled      settings.Services // the result of the last poll
	polledSince time.Time         // when a poll first had that result; zero for the initial one
}

// open loads the settings.
func (r *reloader) open(s *settings.Common, log *slog.Logger) (err error) {
	r.file, r.files.log, r.services.log = s.ReloadFile, log, log
	var files []string
	if r.file != "" {
		files = []string{r.file}
	}
	r.desired, err = reload.New(files, func() (next settings.Reloadable, err error) {
		next, err = r.read(s)
		for i := range next.Sync {
			if login := next.Sync[i].Login; err == nil && login != "" {
				_, _, err = cli.ReadLogin(login)
			}
		}
		if err == nil {
			err = r.services.checkCAs().Load(next.Services, log)
		}
		return next, err
	}, log.With("keys", "sync, services"))
	if err != nil {
		return fmt.Errorf("load the settings sync and services: %w", err)
	}
	first := r.desired.Get()
	r.polled = first.Services
	r.files.reconcileSyncers(first.Sync, func(*fileSetSyncer) {})
	return nil
}

// read returns the settings that the file has now.
func (r *reloader) read(s *settings.Common) (settings.Reloadable, error) {
	if r.file == "" {
		return s.Reloadable, nil
	}
	inUse := r.services.hasEntries() || !s.SyncFromFlag && len(r.files.currentSyncers()) > 0
	if _, err := os.Stat(r.file); errors.Is(err, os.ErrNotExist) && s.SyncFromFlag && !inUse {
		return settings.Reloadable{Sync: s.Sync}, nil // nothing depends on the file
	}
	next, err := s.ReadAgain()
	if err == nil && next.Empty != nil && inUse { // "COMMAND > FILE" is slow, or has failed
		err = fmt.Errorf(`%w; to remove all entries, write "services: []" or "sync: []"`, next.Empty)
	}
	return next, err
}

// applyServices applies the services setting once it has been unchanged for a poll interval, and
// reports whether it did. The first part of a file that is being saved can be valid, and would
// remove the other entries.
func (r *reloader) applyServices(next settings.Services) bool {
	if !next.Equal(r.polled) {
		r.polled, r.polledSince = next, time.Now()
	}
	settled := r.desired.Err() == nil && time.Since(r.polledSince) >= configPollInterval
	if settled {
		r.services.reconcile(next)
	}
	return settled
}

// reloadErr returns an error while the changed --config file cannot be loaded. It omits the cause,
// which may quote a secret in that file.
func (r *reloader) reloadErr() error {
	if r.desired.Err() == nil {
		return nil
	}
	return fmt.Errorf("failed to reload %s, so the previous sync and services settings stay in use and a restart could fail: the log has the cause", r.file)
}

// caReloadErr returns an error while the changed CA file of a health check cannot be loaded.
func (r *reloader) caReloadErr() error { return r.services.checkCAs().ReloadErr() }

// reload rereads the --config file and the CA files of the health checks.
func (r *reloader) reload() error {
	return errors.Join(r.desired.Reload(), r.services.checkCAs().Reload())
}

var _ admin.Registrar = (*reloader)(nil)

// Start implements server.FileSync.
func (r *reloader) Start(node discovery.Reader) {
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.services.start(node.(discoveryhttp.Node)) // the server passes its member or agent
	r.services.reconcile(r.polled)
	start := func(x *fileSetSyncer) { x.start(ctx, node) }
	for _, x := range r.files.currentSyncers() {
		start(x)
	}
	r.work.Go(func() {
		// A running hook can outlast the session of an abandoned instance, so abandon them last.
		defer r.services.abandon()
		defer r.files.reconcileSyncers(nil, start)
		defer r.drainServices()
		if r.file == "" && !r.services.hasEntries() {
			<-ctx.Done()
		}
		// A ticker could call Get slightly too early, and it would then not check the file.
		for retry.Sleep(ctx, configPollInterval) == nil {
			next := r.desired.Get()
			r.services.logChanges()
			r.applyServices(next.Services)
			r.files.reconcileSyncers(next.Sync, start)
		}
	})
}

// drainServices applies the latest file, and drains the registrar. An entry that was removed just
// before the stop would otherwise remain as a last resort.
func (r *reloader) drainServices() {
	defer r.services.drain()
	if !r.services.hasEntries() {
		return
	}
	poll := func() bool { return r.desired.Reload() != nil || r.applyServices(r.desired.Get().Services) }
	if !poll() {
		time.Sleep(configPollInterval)
		poll()
	}
}

// Stop implements server.FileSync.
func (r *reloader) Stop() {
	if r.stop != nil {
		r.stop()
	}
}

// Wait implements server.FileSync. Running reload commands get up to a minute to finish.
func (r *reloader) Wait() { r.work.Wait() }

// Status implements server.FileSync.
func (r *reloader) Status() []admin.File { return r.files.status() }

// FailingRegistrations is called by the server for its status.
func (r *reloader) FailingRegistrations() []admin.FailingRegistration { return r.services.failing() }
