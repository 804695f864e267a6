// Package confighttp serves versioned configuration over HTTP, so that clients in any language can
// read, write, compare and roll back values and releases.
//
// The admin API routes each request to a method of [Handler], after it has authorized the caller,
// checked the input and limited the long polls.
package confighttp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/api/etag"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/tiers"
)

const (
	// requestTimeout is how long a request waits for the cluster. A write gets an additional
	// timeoutPerMiB for each MiB of data. For reads of large values, see whileProgressing.
	requestTimeout, timeoutPerMiB = 5 * time.Second, time.Second
	// maxValueSize limits the size of an uploaded value, in bytes. "strata set" can write larger
	// ones.
	maxValueSize = 64 << 20
)

// UnknownVersion is reported in place of a version number if the value's history cannot be read, as
// at an agent that reaches no member. No conditional write accepts it.
const UnknownVersion int64 = -2

// Config configures a [Handler]. Node is required.
type Config struct {
	Node config.Node
	// Caller returns the ACL identities of the client that sent a request. A change is authorized
	// and logged with them, in addition to the identities of Node. The values in a rollout's diff
	// are read with them too. If Caller is nil, only those of Node apply.
	Caller func(*http.Request) []tiers.Identity
	// Routes returns the prefixes of the routes of Node. If it is nil, no route is nested in another.
	Routes func() []string
}

// Handler serves the paths under /v1/config. Its methods may be called concurrently.
//
// Equal long polls share their reads. To end them at a shutdown, cancel the contexts of their
// requests.
type Handler struct {
	cfg   Config
	turns chan struct{} // semaphore; see takeTurn

	// The steps of long polls; see request.
	checks       longpoll.Groups[pollKey, bool]
	waits, reads longpoll.Groups[pollKey, body]
}

// New returns a Handler that serves the configuration of cfg.Node.
func New(cfg Config) *Handler {
	h := &Handler{cfg: cfg, turns: make(chan struct{}, maxTurns)}
	if cfg.Caller == nil {
		h.cfg.Caller = func(*http.Request) []tiers.Identity { return nil }
	}
	if cfg.Routes == nil {
		h.cfg.Routes = func() []string { return nil }
	}
	return h
}

// Version is the JSON form of the metadata of one version of a value. Fields may be added.
type Version struct {
	Version int64     `json:"version"` // can be UnknownVersion in a [Value]
	Time    time.Time `json:"time"`
	// Who lists the identities of the writer, such as "digest:joe" and "ip:10.0.0.7".
	Who     []string `json:"who"`
	Member  string   `json:"member,omitempty"` // the member that received the write
	Message string   `json:"message,omitempty"`
	Size    int      `json:"size"` // size of the value in bytes
	Deleted bool     `json:"deleted,omitempty"`
}

// VersionOf converts a revision to its JSON form.
func VersionOf(r *tiers.Revision) Version {
	v := Version{
		Version: r.Number, Time: r.Time.UTC(), Who: []string{}, Member: r.Member, Message: r.Note,
		Size: r.Size, Deleted: r.Deleted,
	}
	for _, id := range r.Who {
		v.Who = append(v.Who, id.Scheme+":"+id.ID)
	}
	return v
}

// Log is the version history of a path, as returned by GET /v1/config/log.
type Log struct {
	Path     string    `json:"path"`
	Versions []Version `json:"versions"` // newest first
}

// LogOf converts the revisions of a path to their JSON form.
func LogOf(path string, list []tiers.Revision) Log {
	l := Log{Path: path, Versions: make([]Version, len(list))}
	for i := range list {
		l.Versions[i] = VersionOf(&list[i])
	}
	return l
}

// Value is one version of a value with its data. The data is in Value if it is valid UTF-8, and
// otherwise in ValueBase64. Neither is set for a deletion, which only its number can select.
type Value struct {
	Path string `json:"path"`
	Version
	// Index is a hash that identifies the version. A long poll passes it back to wait for a change.
	Index uint64 `json:"index"`
	// StalenessMS is 0 if a quorum has confirmed the read. Otherwise the response reflects every
	// write that was committed more than this many milliseconds before the read.
	StalenessMS int64   `json:"staleness_ms,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
}

// ValueOf converts a revision and its data to their JSON form.
func ValueOf(path string, r *tiers.Revision, data []byte) Value {
	v := Value{Path: path, Version: VersionOf(r), Index: indexOf(r)}
	switch {
	case r.Deleted:
	case utf8.Valid(data):
		v.Value = new(string(data))
	default:
		v.ValueBase64 = data
	}
	return v
}

// Written is the response to a write or a rollback.
type Written struct {
	Path    string `json:"path"`
	Version int64  `json:"version"` // the version that the change created, or UnknownVersion
}

// ServeLog serves GET /v1/config/log.
func (h *Handler) ServeLog(w http.ResponseWriter, r *http.Request) { jsonHandler(h.log)(w, r) }

func (h *Handler) log(ctx context.Context, r *http.Request) (any, error) {
	path := httpinput.Param(r, "path")
	list, err := config.Log(ctx, h.cfg.Node, path)
	return LogOf(path, list), err
}

// versionParam returns the version number in the named query parameter. If the parameter is absent,
// it picks a default from the path's history: place 0 selects the current version, 1 the one
// before, and so on.
func (h *Handler) versionParam(
	ctx context.Context, r *http.Request, path, key string, place int,
) (int64, error) {
	if text := httpinput.Param(r, key); text != "" {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 {
			return 0, fmt.Errorf("%w: %s=%s: want a version number", tiers.ErrBadArguments,
				key, text)
		}
		return n, nil
	}
	list, err := config.Log(ctx, h.cfg.Node, path)
	if err == nil && len(list) <= place {
		err = fmt.Errorf("%s has no version before the current one: %w", path, tiers.ErrNoRevision)
	}
	if err != nil {
		return 0, err
	}
	return list[place].Number, nil
}

// ServePut serves PUT /v1/config/value.
func (h *Handler) ServePut(w http.ResponseWriter, r *http.Request) {
	written, err := h.put(w.Header(), r)
	httpjson.Respond(w, written, err)
}

// readValue reads the body of r. It reads nothing if the declared length is too large.
func readValue(r *http.Request) (data []byte, err error) {
	if r.ContentLength <= maxValueSize {
		data, err = io.ReadAll(io.LimitReader(r.Body, maxValueSize+1))
	}
	switch {
	case err != nil:
		return nil, httpjson.BadRequest("read the request body: %w", err)
	case max(r.ContentLength, int64(len(data))) > maxValueSize:
		return nil, httpjson.Errorf(http.StatusRequestEntityTooLarge,
			`an uploaded value is limited to %d MiB: write a larger one with "strata set"`, maxValueSize>>20)
	}
	return data, nil
}

// put makes the write. If that succeeds, it sets the ETag in the response's header.
func (h *Handler) put(header http.Header, r *http.Request) (any, error) {
	path := httpinput.Param(r, "path")
	data, err := readValue(r)
	if err != nil {
		return nil, err
	}
	cond, err := parseCondition(r)
	if err != nil {
		return nil, err
	}
	if cond.zxid, err = ParseChangedZxid(r); err != nil {
		return nil, err
	}

	// Start a new timeout, so that the upload time does not count against it.
	ctx, cancel := context.WithTimeout(r.Context(),
		requestTimeout+time.Duration(len(data)>>20)*timeoutPerMiB)
	defer cancel()
	var stat tiers.Stat
	if r.URL.Query().Has("ttl") {
		stat, err = h.putExpiring(ctx, r, path, data, cond)
	} else {
		message, caller := httpinput.Param(r, "message"), h.cfg.Caller(r)
		err = cond.write(func(seen *int64) (err error) {
			if seen != nil {
				stat, err = config.PutIf(ctx, h.cfg.Node, path, data, *seen, message, caller...)
			} else {
				stat, err = config.Put(ctx, h.cfg.Node, path, data, message, caller...)
			}
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	// A later read could return the ETag of another client's write, which this one has not seen.
	header.Set("ETag", etag.Of(stat.Mzxid))
	return Written{Path: path, Version: NumberOf(ctx, h.cfg.Node, path, &stat)}, nil
}

// NumberOf returns the number under which a write appears in the path's version history, given the
// Stat that the write returned. If the history does not contain the write, it returns stat.Version.
// If the history is unreachable, it returns [UnknownVersion].
func NumberOf(ctx context.Context, node config.Node, path string, stat *tiers.Stat) int64 {
	if !mayHaveHistory(node.Tier(), path, stat) {
		return int64(stat.Version)
	}
	var history tiers.View
	q := versions.Since(path, stat.Mzxid)
	err := withQuorum(ctx, node, path, func(ctx context.Context) (err error) {
		// Any replica that has applied the write knows its number.
		local := q
		local.Prefix = true
		history, err = node.Tier().Read(ctx, local)
		if history.Zxid < stat.Mzxid || isUnreachable(err) {
			history, err = versions.ReadLatest(ctx, node, q)
		}
		history = alignWithZnode(history)
		return err
	})
	if errors.Is(err, errNoQuorum) {
		history, err = localHistory(ctx, node, q)
	}

	if r, listed := revisionOf(history.History, stat); listed {
		return r.Number
	}
	lagsBehindWrite := err == nil && history.Staleness > 0 && history.Zxid < stat.Mzxid
	if isUnreachable(err) || lagsBehindWrite {
		return UnknownVersion
	}
	return int64(stat.Version)
}

// ServeRollback serves PUT /v1/config/rollback.
func (h *Handler) ServeRollback(w http.ResponseWriter, r *http.Request) {
	jsonHandler(h.rollback)(w, r)
}

func (h *Handler) rollback(ctx context.Context, r *http.Request) (any, error) {
	path := httpinput.Param(r, "path")
	if httpinput.Param(r, "version") == "" {
		return nil, fmt.Errorf("%w: specify the version to roll back to with version=NUMBER",
			tiers.ErrBadArguments)
	}
	n, err := h.versionParam(ctx, r, path, "version", 0)
	if err != nil {
		return nil, err
	}
	cond, err := parseCondition(r)
	if err != nil {
		return nil, err
	}
	message, caller := httpinput.Param(r, "message"), h.cfg.Caller(r)
	var created int64
	err = cond.write(func(seen *int64) (err error) {
		if seen != nil {
			created, err = config.RollbackIf(ctx, h.cfg.Node, path, n, *seen, message, caller...)
		} else {
			created, err = config.Rollback(ctx, h.cfg.Node, path, n, message, caller...)
		}
		return err
	})
	return Written{Path: path, Version: created}, err
}

// jsonHandler adapts f to an HTTP handler that applies the request timeout and sends f's result as
// JSON.
func jsonHandler(f func(context.Context, *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		v, err := f(ctx, r)
		if _, changed := errors.AsType[*release.ChangedError](err); changed {
			err = httpjson.WithStatus(http.StatusConflict, err)
		}
		httpjson.Respond(w, v, err, releaseStatuses...)
	}
}

// releaseStatuses maps the errors of releases and rollouts to HTTP statuses.
var releaseStatuses = []httpjson.Mapping{
	{Err: release.ErrNoRelease, Status: http.StatusNotFound},
	{Err: release.ErrNothing, Status: http.StatusConflict},
	{Err: rollout.ErrNoRollout, Status: http.StatusNotFound},
	{Err: rollout.ErrState, Status: http.StatusConflict},
}
