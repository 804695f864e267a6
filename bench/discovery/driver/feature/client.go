// Package feature defines the rows of the scenario "interfaces", and measures one of them against
// one system. It is in this module because both the Strata and the etcd driver import it.
//
// A [Row] combines a workload with an [Interface] and two sizes. A workload is written once, with
// the operations of a [Client], and each system implements those for each of its interfaces.
package feature

import (
	"context"
	"net/http"
	"os/exec"
	"strings"
)

// Command is the subcommand of a driver that calls Run. Its argument is a Spec in JSON.
const Command = "feature"

// Interface is a way in which an application uses a system.
type Interface string

// These are the interfaces. Their values are the prefixes of row IDs.
const (
	Embedded Interface = "embedded" // a lone member in the driver's process
	Go       Interface = "go"
	HTTP     Interface = "http"
	DNS      Interface = "dns"
	Commands Interface = "command"
)

// Spec describes the measurement of one row, at one size, against one system.
type Spec struct {
	System, Row   string
	Size          int
	Quick         bool     // take one brief sample
	Go, HTTP, DNS string   // the server's address for each interface
	PIDs          []int    // the servers; empty if the row runs a lone member
	Program       string   // the system's command-line client
	Dir           string   // holds temporary files, and a lone member's data
	Serve         []string // the command line of a lone member
}

// Opener opens a client. The client's operations use ctx, which is canceled before Close.
type Opener func(ctx context.Context, i Interface, spec Spec) (*Client, error)

// Client has the operations of one system through one interface. Each returns an error unless the
// server has confirmed it. An operation is nil if no row uses it. Only Resolve is unsafe for
// concurrent use.
type Client struct {
	Close func() error // may be nil

	Put    func(path, value string) error
	PutAll func(paths []string, value string) error // in one transaction
	Create func(path, value string) error           // fails if the path exists
	Get    func(path string) (string, error)
	// Expire writes a value with its own TTL.
	Expire func(path, value string) (renew func() error, err error)
	// List returns the values in a directory, and Page at most limit of them, starting at a name.
	List func(dir string) ([]string, error)
	Page func(dir, from string, limit int) ([]string, error)
	// Watch reports the current value and each change. It returns when the client is closed. Bind is
	// the system's equivalent for a configuration value.
	Watch, Bind func(path string, report func(value string)) error
	// WatchList is like Watch, but reports the number of values in a directory.
	WatchList func(dir string, report func(values int)) error
	// WatchTree reports any value once the watch of a directory has started, and then each new value.
	WatchTree func(dir string, report func(value string)) error
	// Swap writes a value to all paths in one transaction, if the first was last written at the given
	// revision, or is missing and the revision is 0. It returns the new revision.
	Swap func(paths []string, value string, revision int64) (int64, error)

	// KeepLog sets the size of the change log of Logged. It is nil if the system needs no setting.
	KeepLog func(size string) error
	// Cursor returns the current revision, from a read of an existing key.
	Cursor func(path string) (int64, error)
	// Changes reports each change below path after a cursor, until ctx is canceled or report
	// fails. It always returns an error.
	Changes func(ctx context.Context, path string, after int64, report func(old, value string) error) error

	// Increment adds 1 to a counter, and returns the sum.
	Increment func(path string) (int64, error)
	// NewLock prepares one contender. Its function waits for the lock.
	NewLock func(path string) (acquire func() (Grant, error), err error)

	// AddInstance stores an instance that outlives the client.
	AddInstance func(service, addr string) error
	Register    func(service, addr string) (deregister func() error, err error)
	// RegisterWithTTL registers an instance that has its own TTL.
	RegisterWithTTL func(service, addr string) (Grant, error)
	// Lookup returns the number of available instances, and Resolve the first address record.
	Lookup  func(service string) (int, error)
	Resolve func(service string) (string, error)
	// Follow keeps a service current until the client is closed, and balances calls over it.
	Follow func(service string) (http.RoundTripper, error)

	// ListTree and ListACLs return output that names each key below a directory once.
	ListTree, ListACLs func(dir string) (string, error)
	DeleteTree         func(dir string) error
	// Release applies a named release that sets all paths to a value.
	Release func(name string, paths []string, value string) error
	// Sync returns a command that keeps all values of a directory in a file.
	Sync func(dir, file string) (*exec.Cmd, error)
}

// Grant is a held lock or a registration. Only HTTP clients need to set Renew.
type Grant struct{ Release, Renew func() error }

// IsConfig reports whether path is on Strata's default route for configuration.
func IsConfig(path string) bool { return strings.HasPrefix(path, readonly+"/") }

// ReadsLocally reports whether Strata's default routes let a follower serve a read of path through
// the interface i from its replica. The peers then do so too, and otherwise read linearizably. The
// HTTP API confirms configuration values with a quorum.
func ReadsLocally(i Interface, path string) bool {
	return IsConfig(path) && i != HTTP || strings.HasPrefix(path, eventual+"/")
}
