// Package reload caches a value that is loaded from files, and reloads it when the files change. It
// is a low-level helper for certificates and credential files.
package reload

import (
	"log/slog"

	"github.com/strata-coord/strata/internal/sys/reload"
)

// Value holds a value that is loaded from files. It is safe for concurrent use.
type Value[T any] struct{ of *reload.Value[T] }

// New calls load to obtain the initial value. The result of load must depend only on the listed
// files.
func New[T any](files []string, load func() (T, error), log *slog.Logger) (*Value[T], error) {
	v, err := reload.New(files, load, log)
	return &Value[T]{v}, err
}

// Get returns the current value, checking the files for changes at most once per second. If changed
// files cannot be loaded, Get logs the error, keeps the previous value, and retries: after two
// seconds, or up to a minute for large files.
func (v *Value[T]) Get() T { return v.of.Get() }

// Reload loads the files immediately, even if they are unchanged. On error, the previous value is
// kept.
func (v *Value[T]) Reload() error { return v.of.Reload() }

// ReloadErr returns an error while the files have changed but cannot be loaded. Like Get, it checks
// the files for changes.
func (v *Value[T]) ReloadErr() error { return v.of.ReloadErr() }
