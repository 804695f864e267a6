package admin

import (
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/audit"
	"github.com/strata-coord/strata/internal/logqueue"
)

// restoreSubtree serves POST /v1/restore/subtree. It has its own path and confirmation, so that
// a lost parameter cannot turn the request into a restore of the whole tree.
func (h *handler) restoreSubtree(w http.ResponseWriter, r *http.Request, node Node) {
	options := api.SubtreeOptions{Path: r.URL.Query().Get("path"),
		DryRun: httpinput.Bool(r, "dry-run"), Overwrite: httpinput.Bool(r, "overwrite")}
	if options.Path == "" {
		httpjson.Text(w, http.StatusBadRequest, "no subtree specified: use ?path=PREFIX")
		return
	}
	if !options.DryRun && !confirmed(w, r, "restore-subtree", "a restore writes znodes and ACLs") {
		return
	}
	// Log the start too, because a crash can leave the subtree partly restored.
	log := h.cfg.Logger.With("who", httpapi.CallerOf(r).Name, "from", r.RemoteAddr,
		"path", fmt.Sprintf("%.512s", options.Path), "dry_run", options.DryRun,
		"overwrite", options.Overwrite)
	audited := audit.Context(r.Context(), true)
	log.InfoContext(audited, "audit: subtree restore started")
	logqueue.Flush(r.Context(), log)
	report, err := node.RestoreSubtree(r.Context(), spooledBody(r), options)
	log.InfoContext(audited, "audit: subtree restore finished",
		"complete", err == nil && report.Failed == 0,
		"created", report.Created, "overwritten", report.Overwritten)
	respond(w, report, badRequestIf(err, coord.ErrBackup))
}
