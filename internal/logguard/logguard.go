// Package logguard undoes capnslog's takeover of the standard logger. Library packages that
// import raft-wal must import it too.
//
// raft-wal imports etcd's fileutil, which imports capnslog. When capnslog is initialized, it
// redirects the standard logger, and thus slog's default handler, to its own formatter, which
// labels every record as informational. This package is initialized directly after capnslog and
// restores the previous configuration, including changes that the application made in the init
// functions of its own packages.
package logguard

import (
	"io"
	"log" //nolint:depguard // restores the standard logger, and does not log
	"os"
	"reflect"

	"github.com/coreos/pkg/capnslog"

	"github.com/strata-coord/strata/internal/logguard/saved"
)

func init() { //nolint:gochecknoinits // reverts the init function of a dependency
	if !isCapnslog(log.Writer()) {
		return
	}
	writer, flags, prefix := saved.Writer, saved.Flags, saved.Prefix
	if isCapnslog(writer) {
		// Package saved ran too late to record the original configuration, so restore Go's
		// defaults. This happens on Windows, where capnslog does not import log/syslog and is
		// initialized first.
		writer, flags, prefix = os.Stderr, log.LstdFlags, ""
	}
	log.SetOutput(writer)
	log.SetFlags(flags)
	log.SetPrefix(prefix)
}

// isCapnslog reports whether w is capnslog's writer, whose type is not exported.
func isCapnslog(w io.Writer) bool {
	return w != nil &&
		reflect.TypeOf(w).PkgPath() == reflect.TypeFor[capnslog.LogLevel]().PkgPath()
}
