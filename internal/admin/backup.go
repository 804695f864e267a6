package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/audit"
	"github.com/strata-coord/strata/internal/logqueue"
)

// A client must read each chunk of a backup within a timeout, because a stalled download can block
// the member's own snapshots.
const (
	backupChunkTimeout = 8 * time.Second
	backupChunkSize    = 32 << 10
)

// backup serves GET /v1/backup. With stale=true, it streams the local replica without contacting a
// quorum. An error before the first byte yields an error status; a later error aborts the
// connection.
func (h handler) backup(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Backup == nil {
		h.notImplemented(w, "this member does not allow backups through the admin API")
		return
	}
	out := &backupStream{w: w, control: http.NewResponseController(w)}
	// Write the audit record before sending any data, so that the download is logged even if the
	// process crashes during it.
	log := h.cfg.Logger.With("who", UserOf(r), "from", r.RemoteAddr)
	audited := audit.Context(r.Context(), true)
	log.InfoContext(audited, "audit: backup download started")
	logqueue.Flush(r.Context(), log)
	err := h.cfg.Backup(r.Context(), out, httpinput.Bool(r, "stale"))
	log.InfoContext(audited, "audit: backup download finished",
		"bytes", out.sent, "complete", err == nil)
	switch {
	case err == nil:
	case !out.begun:
		httpjson.Error(w, err)
	default:
		h.cfg.Logger.Warn("backup download failed before completion",
			"to", r.RemoteAddr, "err", err)
		// An expired deadline keeps the server from terminating the response normally, so the
		// client can detect that the backup is truncated.
		if err := out.control.SetWriteDeadline(time.Unix(1, 0)); err != nil {
			h.cfg.Logger.Debug("failed to abort the connection of an incomplete backup download",
				"err", err)
		}
	}
}

// backupStored serves POST /v1/backup/stored. A complete download does not count as a backup,
// because the client may still fail to verify or store it.
func (h handler) backupStored(w http.ResponseWriter, _ *http.Request) {
	if h.cfg.Backup == nil {
		h.notImplemented(w, "this member does not allow backups through the admin API")
		return
	}
	h.monitor.lastBackup.Store(time.Now().Unix())
	httpjson.Text(w, http.StatusOK, "recorded")
}

// backupStream writes a backup to an HTTP response, with a separate deadline for each chunk.
type backupStream struct {
	w       http.ResponseWriter
	control *http.ResponseController
	begun   bool
	sent    int64
}

func (s *backupStream) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, backupChunkSize) {
		m, err := s.writeChunk(piece)
		s.sent += int64(m)
		n += m
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (s *backupStream) writeChunk(b []byte) (int, error) {
	if !s.begun {
		s.begun = true
		s.w.Header().Set("Content-Type", "application/octet-stream")
		s.w.Header().Set("Cache-Control", "no-store")
	}
	if err := s.control.SetWriteDeadline(time.Now().Add(backupChunkTimeout)); err != nil &&
		!errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	return s.w.Write(b)
}

// Backup writes a backup of the cluster's znodes to w. If stale is true, it uses the
// local replica without contacting a quorum.
type Backup func(ctx context.Context, w io.Writer, stale bool) error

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

// Restore replaces all znodes that Raft replicates with those of a backup. If the input is not a
// valid backup, the error wraps [ErrBadRequest]. It first waits for lock holders, unless
// now is set.
type Restore func(ctx context.Context, backup io.Reader, now bool) (Restored, error)

// restore serves POST /v1/restore, which requires the header Strata-Confirm: restore. The body is a
// backup of any size. An invalid backup yields status 400.
func (h handler) restore(w http.ResponseWriter, r *http.Request) {
	switch {
	case h.cfg.Restore == nil:
		h.notImplemented(w, "this member does not allow restores through the admin API")
		return
	case !confirmed(w, r, "restore", "a restore replaces the data of the entire cluster"):
		return
	}
	done, err := h.runRestore(r)
	if err != nil {
		httpjson.Error(w, err, invalidRequest)
		return
	}
	httpjson.WriteIndented(w, done)
}

// runRestore restores the backup in the body of r. The parameter wait selects the lock holders that
// it waits for, by default all.
func (h handler) runRestore(r *http.Request) (Restored, error) {
	wait := r.URL.Query().Get("wait")
	if wait != "" && wait != "all" && wait != "none" {
		return Restored{}, fmt.Errorf("%w: wait=%q: want all or none", ErrBadRequest, wait)
	}
	return h.cfg.Restore(r.Context(), r.Body, wait == "none")
}

// restorePlan serves GET /v1/restore, which lists the sessions that a restore would wait for.
func (h handler) restorePlan(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Restore == nil || h.cfg.LockHolders == nil {
		h.notImplemented(w, "this member does not allow restores through the admin API")
		return
	}
	holders, err := h.cfg.LockHolders(r.Context())
	if err != nil {
		httpjson.Error(w, err)
		return
	}
	httpjson.WriteIndented(w, api.NewRestorePlan(holders))
}
