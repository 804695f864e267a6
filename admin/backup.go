package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/httpjson"
)

// A client that fetches a backup has to take each piece of it in time: one that nobody takes may
// hold up the member's own snapshots.
const (
	stalled     = 8 * time.Second
	backupPiece = 32 << 10
)

// backup answers GET /v1/backup with the stream of a backup; ?stale=true: of what the member has,
// without asking the majority. What goes wrong before the first byte is told with 503; after it,
// the connection is cut.
func (h handler) backup(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Backup == nil {
		h.lacks(w, "the backup endpoint is disabled on this member")
		return
	}
	out := &backupStream{w: w, control: http.NewResponseController(w)}
	// Log before sending, so that a crash cannot hide the download.
	log := h.cfg.Logger.With("who", UserOf(r), "from", r.RemoteAddr)
	log.Info("audit: backup download started")
	err := h.cfg.Backup(r.Context(), out, r.URL.Query().Get("stale") == "true")
	log.Info("audit: backup download finished", "bytes", out.sent, "complete", err == nil)
	switch {
	case err == nil:
	case !out.begun:
		httpjson.Error(w, err)
	default:
		h.cfg.Logger.Warn("backup download failed before completion",
			"to", r.RemoteAddr, "err", err)
		// The end of the answer can't be written any more, so the client sees that it is cut.
		if err := out.control.SetWriteDeadline(time.Unix(1, 0)); err != nil {
			h.cfg.Logger.Debug("failed to abort the connection of an incomplete backup download",
				"err", err)
		}
	}
}

// backupStream gives each piece of a backup its time.
type backupStream struct {
	w       http.ResponseWriter
	control *http.ResponseController
	begun   bool
	sent    int64
}

func (s *backupStream) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, backupPiece) {
		m, err := s.writePiece(piece)
		s.sent += int64(m)
		if n += m; err != nil {
			return n, err
		}
	}
	return n, nil
}

func (s *backupStream) writePiece(b []byte) (int, error) {
	if !s.begun {
		s.begun = true
		s.w.Header().Set("Content-Type", "application/octet-stream")
		s.w.Header().Set("Cache-Control", "no-store")
	}
	if err := s.control.SetWriteDeadline(time.Now().Add(stalled)); err != nil &&
		!errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	return s.w.Write(b)
}

// Backup writes a backup to w; stale: of what the member has, without asking the majority.
type Backup func(ctx context.Context, w io.Writer, stale bool) error

// confirmHeader must say what the request does, so that neither a slip nor a web page replaces the
// tree.
const confirmHeader = "Strata-Confirm"

// Restored is the body of an answer to POST /v1/restore. Fields may be added.
type Restored struct {
	Zxid          string `json:"zxid"`           // of the tree since then, hexadecimal
	BackupZxid    string `json:"backup_zxid"`    // that of the backup
	Znodes        int    `json:"znodes"`         // in the backup
	EndedSessions int    `json:"ended_sessions"` // that the tree knew
}

// Restore replaces the cluster's tree by a backup. ErrBadQuestion: it is none.
type Restore func(ctx context.Context, backup io.Reader) (Restored, error)

// restore serves POST /v1/restore, which requires the header Strata-Confirm: restore. The body is a
// backup of any size. An invalid backup yields status 400.
func (h handler) restore(w http.ResponseWriter, r *http.Request) {
	switch {
	case h.cfg.Restore == nil:
		h.lacks(w, "the restore endpoint is disabled on this member")
		return
	case r.Header.Get(confirmHeader) != "restore":
		httpjson.Text(w, http.StatusBadRequest,
			"a restore replaces the data of the entire cluster: confirm it with the header "+confirmHeader+": restore")
		return
	}
	done, err := h.cfg.Restore(r.Context(), r.Body)
	if err != nil {
		httpjson.Error(w, err, badQuestion)
		return
	}
	httpjson.WriteIndented(w, done)
}
