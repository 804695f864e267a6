package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/sys/reload"
)

const (
	// configPollInterval is how often the --config file is checked for changes.
	configPollInterval = time.Second
	// settleTime is how long a changed file must stay unchanged before it is applied. The first part
	// of a file that is being saved can be valid, and would remove the other entries.
	settleTime = time.Second
	// maxSettleAttempts limits the reads of a file that keeps changing.
	maxSettleAttempts = 5
)

// reloader implements server.FileSync. It runs the settings sync and services, and reloads them
// when the --config file changes.
type reloader struct {
	file     string // the --config file; empty if the settings are fixed
	desired  *reload.Value[settings.Reloadable]
	files    fileSync
	services registrar
	stop     context.CancelFunc // nil before Start
	work     sync.WaitGroup
}

// open loads the settings.
func (r *reloader) open(s *settings.Common, log *slog.Logger) (err error) {
	r.file, r.files.log, r.services.log = s.ReloadFile, log, log
	var files []string
	if r.file != "" {
		files = []string{r.file}
	}
	r.desired, err = reload.New(files, func() (next settings.Reloadable, err error) {
		switch {
		case r.file == "":
			next = s.Reloadable
		case r.desired == nil: // the first load must not delay the start
			next, err = s.ReadAgain()
		default:
			next, err = r.readSettled(s.ReadAgain)
		}
		for i := range next.Sync {
			if login := next.Sync[i].Login; err == nil && login != "" {
				_, _, err = cli.ReadLogin(login)
			}
		}
		return next, err
	}, log.With("keys", "sync, services"))
	if err != nil {
		return fmt.Errorf("load the settings sync and services: %w", err)
	}
	r.files.reconcileSyncers(r.desired.Get().Sync, func(*fileSetSyncer) {})
	return nil
}

// readSettled returns the result of read for a version of the file that has lasted for settleTime.
func (r *reloader) readSettled(read func() (settings.Reloadable, error)) (settings.Reloadable, error) {
	for range maxSettleAttempts {
		before, err := os.Stat(r.file)
		if err != nil {
			return settings.Reloadable{}, err
		}
		next, readErr := read()
		time.Sleep(settleTime - max(time.Since(before.ModTime()), 0))
		after, err := os.Stat(r.file)
		switch {
		case err != nil || !after.ModTime().Equal(before.ModTime()) || after.Size() != before.Size():
		case after.Size() == 0 && r.services.hasEntries(): // "COMMAND > FILE" is slow, or has failed
			return next, errors.New(`the file is empty: to remove all services, write "services: []"`)
		default:
			return next, readErr
		}
	}
	return settings.Reloadable{}, errors.New("the file is still being written")
}

// reloadErr returns an error while the changed --config file cannot be loaded. It omits the cause,
// which may quote a secret in that file.
func (r *reloader) reloadErr() error {
	if r.desired.Err() == nil {
		return nil
	}
	return fmt.Errorf("failed to reload %s, so the previous sync and services settings stay in use and a restart could fail: the log has the cause", r.file)
}

// Start implements server.FileSync.
func (r *reloader) Start(node discovery.Reader) {
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.services.start(node.(discoveryhttp.Node)) // the server passes its member or agent
	start := func(x *fileSetSyncer) { x.start(ctx, node) }
	for _, x := range r.files.currentSyncers() {
		start(x)
	}
	r.work.Go(func() {
		defer r.files.reconcileSyncers(nil, start)
		defer r.stopServices()
		ticker := time.NewTicker(configPollInterval)
		defer ticker.Stop()
		for ctx.Err() == nil {
			next := r.desired.Get()
			r.services.logChanges()
			r.services.reconcile(next.Services)
			r.files.reconcileSyncers(next.Sync, start)
			if r.file == "" && len(next.Services) == 0 {
				ticker.Stop()
			}
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
		}
	})
}

// stopServices applies the latest file, and stops the registrar. An entry that was removed just
// before the stop would otherwise remain as a last resort.
func (r *reloader) stopServices() {
	if r.services.hasEntries() {
		_ = r.desired.Reload() // an invalid file changes nothing
		r.services.reconcile(r.desired.Get().Services)
	}
	r.services.stop()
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
