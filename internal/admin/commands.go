package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// commands has the privilege of each ZooKeeper AdminServer command, by its canonical name followed
// by its aliases. A command accepts every method, so some modify state even when they are sent with
// GET.
var commands = map[string]privilege{
	"ruok":                       viewStatus,
	"server_stats srvr":          viewStatus,
	"monitor mntr":               viewStatus,
	"configuration conf config":  viewStatus,
	"dirs":                       viewStatus,
	"environment env envi":       viewStatus,
	"hash":                       viewStatus,
	"get_trace_mask gtmk":        viewStatus,
	"initial_configuration icfg": viewStatus,
	"is_read_only isro":          viewStatus,
	"last_snapshot lsnp":         viewStatus,
	"leader lead":                viewStatus,
	"observers obsr":             viewStatus,
	"system_properties sysp":     viewStatus,
	"voting_view":                viewStatus,
	"watch_summary wchs":         viewStatus,
	"zabstate":                   viewStatus,

	"stats stat":           inspect,
	"connections cons":     inspect,
	"dump":                 inspect,
	"watches wchc":         inspect,
	"watches_by_path wchp": inspect,
	"restore rest":         inspect, // only POST restores, which has its own rows
	"snapshot snap":        backUp,

	"set_trace_mask stmk":                 administer,
	"stat_reset srst":                     administer,
	"connection_stat_reset crst":          administer,
	"observer_connection_stat_reset orst": administer,
}

// commandRows returns a row for each name of each command.
func (h *handler) commandRows() (rows []row) {
	for _, names := range slices.Sorted(maps.Keys(commands)) {
		canonical, _, _ := strings.Cut(names, " ")
		serve := func(w http.ResponseWriter, r *http.Request) { h.serveCommand(w, r, canonical) }
		access, audit, in := commands[names], unaudited, anyInput
		if access.permitsChanges() {
			audit, in = audited, input{Command: true}
		}
		for name := range strings.FieldsSeq(names) {
			rows = append(rows, row{"/commands/" + name, access, immediate, operator, audit, serve, in, ""})
		}
	}
	return rows
}

func commandList(w http.ResponseWriter, _ *http.Request) {
	var b bytes.Buffer
	for _, names := range slices.Sorted(maps.Keys(commands)) {
		name, _, _ := strings.Cut(names, " ")
		fmt.Fprintf(&b, "<a href=\"/commands/%s\">%s</a>\n<br/>\n", name, name)
	}
	httpjson.Send(w, http.StatusOK, "text/html; charset=utf-8", b.Bytes())
}

func (h *handler) unknownCommand(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	h.sendCommand(w, http.StatusOK, name, nil, fmt.Errorf("Unknown command: %s", name))
}

var errCommandDisabled = errors.New("this AdminServer command is disabled on this server")

// serveCommand runs the AdminServer command with the given canonical name. As in ZooKeeper, a
// command that fails still has status 200, and reports the failure in the "error" field.
func (h *handler) serveCommand(w http.ResponseWriter, r *http.Request, name string) {
	switch {
	case name == "snapshot" && (h.isAgent() || h.cfg.DisableBackup),
		name == "restore" && (h.isAgent() || h.cfg.DisableRestore):
		h.sendCommand(w, http.StatusServiceUnavailable, name, nil, errCommandDisabled)
		return
	case name == "snapshot" && r.URL.Query().Get("streaming") != "false":
		h.withNode(h.backup)(w, r)
		return
	case name == "dump":
		// On a quarantined member, the sessions would appear to own no ephemeral znodes.
		if s := h.cfg.Status(); s.Quarantined() && !s.Ready {
			h.sendCommand(w, http.StatusOK, name, nil, errors.New(s.Reason))
			return
		}
	}
	fields, err := h.cfg.Command(name, r.URL.Query().Get)
	h.sendCommand(w, http.StatusOK, name, fields, err)
}

// sendCommand sends the result of a command, or the error with which it has failed.
func (h *handler) sendCommand(
	w http.ResponseWriter, code int, name string, fields json.Marshaler, failed error,
) {
	body, encodeErr := commandBody(name, fields, failed)
	if encodeErr != nil {
		h.cfg.Logger.Error("failed to encode the response to an AdminServer command",
			"command", name, "err", encodeErr)
		http.Error(w, encodeErr.Error(), http.StatusInternalServerError)
		return
	}
	httpjson.Send(w, code, "application/json", body)
}

// restoreCommand serves the AdminServer's restore command, whose body is a backup. The required
// content type matches ZooKeeper's, and browsers cannot send it cross-origin without a preflight.
func (h *handler) restoreCommand(w http.ResponseWriter, r *http.Request) {
	if h.isAgent() || h.cfg.DisableRestore {
		h.sendCommand(w, http.StatusServiceUnavailable, "restore", nil, errCommandDisabled)
		return
	}
	if r.Header.Get("Content-Type") != "application/octet-stream" {
		h.sendCommand(w, http.StatusBadRequest, "restore", nil, errNoStream)
		return
	}
	done, err := h.runRestore(r)
	if err != nil {
		h.sendCommand(w, httpjson.Status(err), "restore", nil, err)
		return
	}
	fields := json.RawMessage(fmt.Sprintf(`{"last_zxid":%d}`, uint64(done.Zxid)))
	h.sendCommand(w, http.StatusOK, "restore", fields, nil)
}

var errNoStream = errors.New(
	"send the backup as the request body, with the header Content-Type: application/octet-stream")

// commandBody encodes a command's result fields, followed by "command" and "error".
func commandBody(name string, fields json.Marshaler, failed error) ([]byte, error) {
	object := []byte("{}")
	if fields != nil && failed == nil {
		b, err := fields.MarshalJSON()
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(b, []byte("null")) {
			object = b
		}
	}
	var text *string
	if failed != nil {
		t := failed.Error()
		text = &t
	}
	end, err := json.Marshal(struct {
		Command string  `json:"command"`
		Error   *string `json:"error"`
	}{name, text})
	if err != nil {
		return nil, fmt.Errorf("admin: encode the command %q: %w", name, err)
	}
	whole := object[:len(object)-1]
	if len(object) > 2 {
		whole = append(whole, ',')
	}
	return prettify(append(whole, end[1:]...))
}

// jsonKeyPattern matches an object key and its colon at the start of a line of indented JSON.
var jsonKeyPattern = regexp.MustCompile(`(?m)^(\s*"(?:[^"\\]|\\.)*"):`)

// prettify formats JSON as ZooKeeper does, with two-space indentation and a space before each
// colon.
func prettify(b []byte) ([]byte, error) {
	var out bytes.Buffer
	if err := json.Indent(&out, b, "", "  "); err != nil {
		return nil, fmt.Errorf("admin: format the command response: %w", err)
	}
	return jsonKeyPattern.ReplaceAll(out.Bytes(), []byte("$1 :")), nil
}
