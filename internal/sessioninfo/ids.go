package sessioninfo

import "errors"

// ErrNoIDs is the cause with which a member refuses new sessions after it has issued all session
// IDs of its run. The error also matches tiers.ErrUnavailable.
var ErrNoIDs = errors.New("the member has run out of session IDs")

// IDSupply is an optional capability of a session table whose session IDs are limited.
type IDSupply interface {
	// OutOfIDs reports whether Open fails with ErrNoIDs. That lasts until the member restarts.
	OutOfIDs() bool
}
