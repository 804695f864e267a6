// Package saved records the configuration of the standard logger just before capnslog overwrites
// it. See package logguard.
//
// The imports determine when that happens. Of the packages whose imports are initialized, Go
// initializes the one with the smallest import path first. capnslog imports log/syslog, which
// imports log and net. This package imports the same two and sorts before log/syslog, so it is
// initialized before capnslog, and as late as can be guaranteed. Do not add imports.
package saved

import (
	"log" //nolint:depguard // inspects the standard logger, and does not log
	_ "net"
)

// The configuration of the standard logger when this package was initialized.
var (
	Writer = log.Writer()
	Flags  = log.Flags()
	Prefix = log.Prefix()
)
