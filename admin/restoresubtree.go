package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/audit"
	"github.com/strata-coord/strata/internal/logqueue"
)

// restoreSubtree serves POST /v1/restore/subtree. It has its own path and confirmation, so that
// a lost parameter cannot turn the request into a restore of the whole tree.
func (h handler) restoreSubtree(w http.ResponseWriter, r *http.Request) {
	if h.cfg.RestoreSubtree == nil {
		h.notImplemented(w, "this member does not allow restores through the admin API")
		return
	}
	options, err := parseSubtreeOptions(r.URL.RawQuery)
	if err != nil {
		httpjson.Text(w, http.StatusBadRequest, err.Error())
		return
	}
	if !options.DryRun && !confirmed(w, r, "restore-subtree", "a restore writes znodes and ACLs") {
		return
	}
	// Log the start too, because a crash can leave the subtree partly restored.
	log := h.cfg.Logger.With("who", UserOf(r), "from", r.RemoteAddr,
		"path", fmt.Sprintf("%.512s", options.Path), "dry_run", options.DryRun,
		"overwrite", options.Overwrite)
	audited := audit.Context(r.Context(), true)
	log.InfoContext(audited, "audit: subtree restore started")
	logqueue.Flush(r.Context(), log)
	report, err := h.cfg.RestoreSubtree(r.Context(), r.Body, options)
	log.InfoContext(audited, "audit: subtree restore finished",
		"complete", err == nil && report.Failed == 0,
		"created", report.Created, "overwritten", report.Overwritten)
	if err != nil {
		httpjson.Error(w, err, invalidRequest)
		return
	}
	httpjson.WriteIndented(w, report)
}

// parseSubtreeOptions rejects every query that it does not understand completely, so that a
// misspelled dry run writes nothing.
func parseSubtreeOptions(rawQuery string) (options api.SubtreeOptions, err error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return options, fmt.Errorf("invalid query: %w", err)
	}
	flags := map[string]*bool{"dry-run": &options.DryRun, "overwrite": &options.Overwrite}
	for name, values := range query {
		switch flag, value := flags[name], values[0]; {
		case len(values) > 1:
			return options, fmt.Errorf("the parameter %.64q is repeated", name)
		case name == "path":
			options.Path = value
		case flag == nil:
			return options, fmt.Errorf("unknown parameter %.64q: want path, dry-run or overwrite", name)
		case value != "true" && value != "false":
			return options, fmt.Errorf("%s=%.64q: want true or false", name, value)
		default:
			*flag = value == "true"
		}
	}
	if options.Path == "" {
		return options, errors.New("no subtree specified: use ?path=PREFIX")
	}
	return options, nil
}

// rejectSubtreeOptions returns ErrBadRequest if the query of a full restore has a parameter that
// suggests a subtree or a dry run. Other unknown parameters are ignored.
func rejectSubtreeOptions(rawQuery string) error {
	query, err := url.ParseQuery(rawQuery)
	if err != nil { // the malformed parameter may be one of them
		return fmt.Errorf("%w: invalid query: %w", ErrBadRequest, err)
	}
	for name := range query {
		switch strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name)) {
		case "path", "prefix", "dry", "dryrun", "overwrite":
			return fmt.Errorf("%w: this request replaces the data of the entire cluster, and has no parameter %.64q: use POST /v1/restore/subtree",
				ErrBadRequest, name)
		}
	}
	return nil
}
