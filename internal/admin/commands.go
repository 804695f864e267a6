package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"maps"
	"net/http"
	"regexp"
	"slices"

	"github.com/strata-coord/strata/internal/api/httpjson"
)

// aliases maps every name of a ZooKeeper AdminServer command to its canonical name.
var aliases = map[string]string{
	"ruok": "ruok", "server_stats": "server_stats", "srvr": "server_stats", "stats": "stats",
	"stat": "stats", "monitor": "monitor", "mntr": "monitor",
	"configuration": "configuration", "conf": "configuration", "config": "configuration",
	"connections": "connections", "cons": "connections",
	"dirs": "dirs", "dump": "dump", "environment": "environment", "env": "environment",
	"envi": "environment", "hash": "hash",
	"get_trace_mask": "get_trace_mask", "gtmk": "get_trace_mask",
	"set_trace_mask": "set_trace_mask", "stmk": "set_trace_mask",
	"initial_configuration": "initial_configuration", "icfg": "initial_configuration",
	"is_read_only": "is_read_only", "isro": "is_read_only",
	"last_snapshot": "last_snapshot", "lsnp": "last_snapshot", "leader": "leader", "lead": "leader",
	"observers": "observers", "obsr": "observers",
	"observer_connection_stat_reset": "observer_connection_stat_reset",
	"orst":                           "observer_connection_stat_reset",
	"connection_stat_reset":          "connection_stat_reset", "crst": "connection_stat_reset",
	"stat_reset": "stat_reset", "srst": "stat_reset",
	"system_properties": "system_properties", "sysp": "system_properties",
	"voting_view": "voting_view", "watches": "watches", "wchc": "watches",
	"watches_by_path": "watches_by_path", "wchp": "watches_by_path",
	"watch_summary": "watch_summary", "wchs": "watch_summary", "zabstate": "zabstate",
	"snapshot": "snapshot", "snap": "snapshot", "restore": "restore", "rest": "restore",
}

// commandNames returns the sorted canonical names of the AdminServer commands.
func commandNames() []string { return slices.Compact(slices.Sorted(maps.Values(aliases))) }

func (h handler) commandList(w http.ResponseWriter, _ *http.Request) {
	var b bytes.Buffer
	for _, name := range commandNames() {
		name = html.EscapeString(name)
		fmt.Fprintf(&b, "<a href=\"/commands/%s\">%s</a>\n<br/>\n", name, name)
	}
	httpjson.Send(w, http.StatusOK, "text/html; charset=utf-8", b.Bytes())
}

// serveCommand runs an AdminServer command. As in ZooKeeper, a command that fails still has status
// 200, and reports the failure in the "error" field.
func (h handler) serveCommand(w http.ResponseWriter, r *http.Request) {
	requested := r.PathValue("name")
	name, known := aliases[requested]
	switch {
	case name == "snapshot" && (h.isAgent() || h.cfg.DisableBackup),
		name == "restore" && (h.isAgent() || h.cfg.DisableRestore):
		h.sendCommand(w, http.StatusServiceUnavailable, name, nil,
			errors.New("this AdminServer command is disabled on this server"))
		return
	case name == "snapshot" && r.URL.Query().Get("streaming") != "false":
		h.withNode(h.backup)(w, r)
		return
	case name == "restore" && r.Method == http.MethodPost:
		h.restoreCommand(w, r)
		return
	}
	var err error
	var fields json.Marshaler
	switch {
	case !known:
		name, err = requested, fmt.Errorf("Unknown command: %s", requested)
	case name == "dump":
		// On a quarantined member, the sessions would appear to own no ephemeral znodes.
		if s := h.cfg.Status(); s.Quarantined() && !s.Ready {
			err = errors.New(s.Reason)
			break
		}
		fallthrough
	default:
		fields, err = h.cfg.Command(name, r.URL.Query().Get)
	}
	h.sendCommand(w, http.StatusOK, name, fields, err)
}

// sendCommand sends the result of a command, or the error with which it has failed.
func (h handler) sendCommand(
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
func (h handler) restoreCommand(w http.ResponseWriter, r *http.Request) {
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
