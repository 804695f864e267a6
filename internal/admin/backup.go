package admin

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/audit"
	"github.com/strata-coord/strata/internal/logqueue"
)

const (
	// maxBackupPause is shorter than delivery.MaxPause, because a blocked write of a backup delays
	// the member's own snapshots.
	maxBackupPause = 8 * time.Second
	// backupBuffer is the size up to which a backup is complete before its first byte is sent, so
	// that its client delays nothing.
	backupBuffer = 4 << 20
)

// backupEndpoint returns next, unless backups are disabled.
func (h *handler) backupEndpoint(next http.HandlerFunc) http.HandlerFunc {
	if h.cfg.DisableBackup {
		return h.disabled("this member does not allow backups through the admin API")
	}
	return next
}

// restoreEndpoint returns next, unless restores are disabled.
func (h *handler) restoreEndpoint(next http.HandlerFunc) http.HandlerFunc {
	if h.cfg.DisableRestore {
		return h.disabled("this member does not allow restores through the admin API")
	}
	return next
}

// disabled returns a handler that responds with 501, for a feature that the operator has turned
// off.
func (h *handler) disabled(reason string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if h.monitor.currentStatus().Role == RoleAgent {
			httpjson.Error(w, ErrAgent)
			return
		}
		httpjson.Text(w, http.StatusNotImplemented, reason)
	}
}

// backup serves GET /v1/backup. With stale=true, it streams the local replica without contacting a
// quorum. An error before the first byte yields an error status; a later error aborts the
// connection.
func (h *handler) backup(w http.ResponseWriter, r *http.Request, node Node) {
	out, writer := &backupStream{w: w}, delivery.WriterOf(w)
	// Write the audit record before sending any data, so that the download is logged even if the
	// process crashes during it.
	log := h.cfg.Logger.With("who", httpapi.CallerOf(r).Name, "from", r.RemoteAddr)
	audited := audit.Context(r.Context(), true)
	log.InfoContext(audited, "audit: backup download started")
	logqueue.Flush(r.Context(), log)
	stale := httpinput.Bool(r, "stale")
	buffered := bufio.NewWriterSize(out, backupBuffer)
	writer.SetMaxPause(maxBackupPause)
	info, err := node.Backup(r.Context(), buffered, stale)
	writer.SetMaxPause(delivery.MaxPause)
	if errors.Is(err, coord.ErrBackupIncomplete) {
		err = nil // an error would abort the transfer, and the backup itself describes what it omits
	}
	if err == nil {
		err = buffered.Flush()
	}
	if err == nil {
		h.cfg.Logger.Info("wrote a backup", "zxid", info.Zxid, "bytes", info.Bytes, "stale", stale)
	}
	log.InfoContext(audited, "audit: backup download finished",
		"bytes", out.sent, "complete", err == nil)
	switch {
	case err == nil:
	case !out.begun:
		httpjson.Error(w, err)
	default:
		h.cfg.Logger.Warn("backup download failed before completion",
			"to", r.RemoteAddr, "err", err)
		writer.Abort()
	}
}

// backupStored serves POST /v1/backup/stored. A complete download does not count as a backup,
// because the client may still fail to verify or store it.
func (h *handler) backupStored(w http.ResponseWriter, _ *http.Request) {
	h.monitor.lastBackup.Store(time.Now().Unix())
	httpjson.Text(w, http.StatusOK, "recorded")
}

// backupStream writes a backup to an HTTP response, whose headers it sets with the first write.
type backupStream struct {
	w     http.ResponseWriter
	begun bool
	sent  int64
}

func (s *backupStream) Write(b []byte) (int, error) {
	if !s.begun {
		s.begun = true
		s.w.Header().Set("Content-Type", "application/octet-stream")
		s.w.Header().Set("Cache-Control", "no-store")
	}
	n, err := s.w.Write(b)
	s.sent += int64(n)
	return n, err
}

// Restored is the response of POST /v1/restore. Fields may be added.
type Restored struct {
	Zxid          string `json:"zxid"`           // zxid of the tree after the restore, in hex
	BackupZxid    string `json:"backup_zxid"`    // zxid at which the backup was taken
	Znodes        int    `json:"znodes"`         // number of znodes in the backup
	EndedSessions int    `json:"ended_sessions"` // number of sessions that the restore closed
	// EventualZnodes is the number of znodes from eventual routes, which Znodes does not include.
	EventualZnodes int `json:"eventual_znodes"`
	// Omitted describes persistent data that the backup lacks, or that could not be restored.
	Omitted string `json:"omitted,omitempty"`
}

// restoredJSON returns the JSON form of done.
func restoredJSON(done *coord.Restored) Restored {
	return Restored{
		Zxid: done.Zxid.String(), BackupZxid: done.Backup.Zxid.String(),
		Znodes: done.Backup.Tree.Znodes, EndedSessions: done.Ended,
		EventualZnodes: done.Backup.EventualZnodes, Omitted: done.Backup.Omitted,
	}
}

// restore serves POST /v1/restore, which requires the header Strata-Confirm: restore. The body is a
// backup of any size. An invalid backup yields status 400.
func (h *handler) restore(w http.ResponseWriter, r *http.Request) {
	if confirmed(w, r, "restore", "a restore replaces the data of the entire cluster") {
		done, err := h.runRestore(r)
		respond(w, restoredJSON(&done), err)
	}
}

// runRestore restores the backup in the body of r. The parameter wait selects the lock holders that
// it waits for, by default all.
func (h *handler) runRestore(r *http.Request) (done coord.Restored, err error) {
	node, err := h.cfg.Node()
	if err != nil {
		return done, err
	}
	switch wait := r.URL.Query().Get("wait"); wait {
	case "", "all":
		done, err = node.Restore(r.Context(), spooledBody(r))
	case "none":
		done, err = node.RestoreNow(r.Context(), spooledBody(r))
	default:
		return done, badRequest(fmt.Errorf("wait=%q: want all or none", wait))
	}
	return done, badRequestIf(err, coord.ErrBackup)
}

// restorePlan serves GET /v1/restore, which lists the sessions that a restore would wait for.
func restorePlan(w http.ResponseWriter, r *http.Request, node Node) {
	holders, err := node.LockHolders(r.Context())
	respond(w, api.NewRestorePlan(holders), err)
}
