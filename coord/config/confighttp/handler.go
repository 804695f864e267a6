// Package confighttp offers versions of configuration over HTTP, for programs in any language.
//
// The admin listener of members and agents has it below /v1/config. openapi.yaml describes it.
package confighttp

import (
	"context"
	_ "embed"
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
	"github.com/strata-coord/strata/internal/httpjson"
	"github.com/strata-coord/strata/tiers"
)

//go:embed openapi.yaml
var description []byte

const (
	// patience is how long a request waits for the cluster, and that much longer for each MiB that
	// it writes.
	patience, patiencePerMiB = 5 * time.Second, time.Second
	// mostValue bounds a value that is sent, in bytes. `strata set` sends larger ones.
	mostValue = 64 << 20
)

// Config says whose configuration is offered. Node is required.
type Config struct {
	Node config.Node
	// Caller returns the identities that a change is authorized and logged with, in addition to
	// those of Node. If nil, there are none.
	Caller func(*http.Request) []tiers.Identity
}

// Handler answers below /v1/config. Its methods may be called concurrently.
type Handler struct {
	cfg Config
	mux *http.ServeMux
}

// New returns a Handler.
func New(cfg Config) *Handler {
	h := &Handler{cfg: cfg, mux: http.NewServeMux()}
	if cfg.Caller == nil {
		h.cfg.Caller = func(*http.Request) []tiers.Identity { return nil }
	}
	for pattern, answer := range h.routes() {
		h.mux.HandleFunc(pattern, answer)
	}
	return h
}

// routes are the patterns that are answered, which openapi.yaml describes.
func (h *Handler) routes() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"GET /v1/config/log":      answering(h.log),
		"GET /v1/config/value":    answering(h.value),
		"PUT /v1/config/value":    answering(h.put),
		"GET /v1/config/diff":     answering(h.diff),
		"PUT /v1/config/rollback": answering(h.rollback),
		"GET /v1/config/releases": answering(h.releases),

		"GET /v1/config/releases/{name}":          answering(h.release),
		"PUT /v1/config/releases/{name}/rollback": answering(h.rollbackRelease),
		"GET /v1/config/openapi.yaml": func(w http.ResponseWriter, _ *http.Request) {
			httpjson.Send(w, http.StatusOK, "application/yaml", description)
		},
	}
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

// Version is a version of a path, in JSON. Fields may be added.
type Version struct {
	Version int64     `json:"version"`
	Time    time.Time `json:"time"`
	// Who are the identities of the writer, like "digest:joe" and "ip:10.0.0.7".
	Who     []string `json:"who"`
	Member  string   `json:"member,omitempty"` // that took the write
	Message string   `json:"message,omitempty"`
	Size    int      `json:"size"` // bytes
	Deleted bool     `json:"deleted,omitempty"`
}

// VersionOf returns r in JSON's form.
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

// Log is the history of a path.
type Log struct {
	Path     string    `json:"path"`
	Versions []Version `json:"versions"` // the newest first
}

// LogOf returns a history in JSON's form.
func LogOf(path string, list []tiers.Revision) Log {
	l := Log{Path: path, Versions: make([]Version, len(list))}
	for i := range list {
		l.Versions[i] = VersionOf(&list[i])
	}
	return l
}

// Value is one version with its data: either of the two fields.
type Value struct {
	Path string `json:"path"`
	Version
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"` // if it is not in UTF-8
}

// ValueOf returns a version and its data in JSON's form.
func ValueOf(path string, r *tiers.Revision, data []byte) Value {
	v := Value{Path: path, Version: VersionOf(r)}
	if text := string(data); r.Deleted {
		return v
	} else if utf8.Valid(data) {
		v.Value = &text
	} else {
		v.ValueBase64 = data
	}
	return v
}

// Written is the answer to a change.
type Written struct {
	Path    string `json:"path"`
	Version int64  `json:"version"` // the new one
}

func (h *Handler) log(ctx context.Context, r *http.Request) (any, error) {
	path := asked(r, "path")
	list, err := config.Log(ctx, h.cfg.Node, path)
	return LogOf(path, list), err
}

func (h *Handler) value(ctx context.Context, r *http.Request) (any, error) {
	path := asked(r, "path")
	n, err := h.number(ctx, r, path, "version", 0)
	if err != nil {
		return nil, err
	}
	data, x, err := config.At(ctx, h.cfg.Node, path, n)
	return ValueOf(path, &x, data), err
}

// Difference is how two versions differ.
type Difference struct {
	Path string `json:"path"`
	From int64  `json:"from"`
	To   int64  `json:"to"`
	Diff string `json:"diff"` // a unified diff; of data that is no text, how much differs
}

func (h *Handler) diff(ctx context.Context, r *http.Request) (any, error) {
	d := Difference{Path: asked(r, "path")}
	var err error
	if d.From, err = h.number(ctx, r, d.Path, "from", 1); err != nil {
		return nil, err
	}
	if d.To, err = h.number(ctx, r, d.Path, "to", 0); err != nil {
		return nil, err
	}
	from, _, err := config.At(ctx, h.cfg.Node, d.Path, d.From)
	if err != nil {
		return nil, err
	}
	to, _, err := config.At(ctx, h.cfg.Node, d.Path, d.To)
	d.Diff = config.Diff(fmt.Sprint("version ", d.From), fmt.Sprint("version ", d.To), from, to)
	return d, err
}

// number reads the number of a version. If it is not said, it is that of a place in the log, of
// which 0 is the present one.
func (h *Handler) number(
	ctx context.Context, r *http.Request, path, key string, place int,
) (int64, error) {
	if text := asked(r, key); text != "" {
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

func (h *Handler) put(_ context.Context, r *http.Request) (any, error) {
	path := asked(r, "path")
	data, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, mostValue))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	seen, known, err := seenBy(r)
	if err != nil {
		return nil, err
	}
	// The time that it took to send the value does not count.
	ctx, cancel := context.WithTimeout(r.Context(),
		patience+time.Duration(len(data)>>20)*patiencePerMiB)
	defer cancel()
	var stat tiers.Stat
	if message, who := asked(r, "message"), h.cfg.Caller(r); known {
		stat, err = config.PutIf(ctx, h.cfg.Node, path, data, seen, message, who...)
	} else {
		stat, err = config.Put(ctx, h.cfg.Node, path, data, message, who...)
	}
	if err != nil {
		return nil, err
	}
	return Written{Path: path, Version: NumberOf(ctx, h.cfg.Node, path, &stat)}, nil
}

// seenBy reads which version a change was made for, if the caller says that.
func seenBy(r *http.Request) (version int64, known bool, err error) {
	text := asked(r, "seen")
	if text == "" {
		return 0, false, nil
	}
	version, err = strconv.ParseInt(text, 10, 64)
	if err != nil || version < config.Never {
		err = fmt.Errorf("%w: seen=%s: want a version number, or -1 for none",
			tiers.ErrBadArguments, text)
	}
	return version, true, err
}

// NumberOf returns the number of the version that a write has made, which left that Stat.
func NumberOf(ctx context.Context, node config.Node, path string, stat *tiers.Stat) int64 {
	list, err := config.Log(ctx, node, path)
	if err == nil {
		for i := range list {
			if list[i].Zxid == stat.Mzxid {
				return list[i].Number
			}
		}
	}
	return int64(stat.Version) // there is no history
}

func (h *Handler) rollback(ctx context.Context, r *http.Request) (any, error) {
	path := asked(r, "path")
	if asked(r, "version") == "" {
		return nil, fmt.Errorf("%w: specify the version to roll back to with version=NUMBER",
			tiers.ErrBadArguments)
	}
	n, err := h.number(ctx, r, path, "version", 0)
	if err != nil {
		return nil, err
	}
	seen, known, err := seenBy(r)
	if err != nil {
		return nil, err
	}
	if message, who := asked(r, "message"), h.cfg.Caller(r); known {
		n, err = config.RollbackIf(ctx, h.cfg.Node, path, n, seen, message, who...)
	} else {
		n, err = config.Rollback(ctx, h.cfg.Node, path, n, message, who...)
	}
	return Written{Path: path, Version: n}, err
}

// asked is a parameter of a request. The body is never one.
func asked(r *http.Request, key string) string { return r.URL.Query().Get(key) }

// answering makes a handler of a function that returns what is sent as JSON.
func answering(f func(context.Context, *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), patience)
		defer cancel()
		v, err := f(ctx, r)
		if changed := (*release.ChangedError)(nil); errors.As(err, &changed) {
			err = httpjson.WithStatus(http.StatusConflict, err)
		}
		if err != nil {
			httpjson.Error(w, err, releaseStatuses...)
			return
		}
		httpjson.Write(w, v)
	}
}

// releaseStatuses maps the errors of releases and rollouts to HTTP statuses.
var releaseStatuses = []httpjson.Mapping{
	{Err: release.ErrNoRelease, Status: http.StatusNotFound},
	{Err: release.ErrNothing, Status: http.StatusConflict},
	{Err: rollout.ErrState, Status: http.StatusConflict},
}
