package traffic

import (
	"strings"
	"time"
)

// Limit is a rate limit. Its selector fields, Client through Op, choose the requests to which it
// applies: a request must match every selector that is set, and at least one must be set. All
// matching requests share the limit.
type Limit struct {
	Client   string `json:"client,omitempty"`   // an IP address, or a network like 10.0.0.0/24
	Session  string `json:"session,omitempty"`  // a session ID like 0x1000010000001
	Identity string `json:"identity,omitempty"` // an identity like digest:alice
	Tag      string `json:"tag,omitempty"`
	// Path selects a znode and its descendants. A multi matches if any of its paths does.
	Path string `json:"path,omitempty"`
	Op   string `json:"op,omitempty"` // an operation like getData, or "read" or "write"

	// The following fields set how much the matching requests may use. At least one must be set.
	Rate       float64 `json:"rate,omitempty"`       // requests per second
	Bytes      int64   `json:"bytes,omitempty"`      // request and response bytes per second
	Concurrent int     `json:"concurrent,omitempty"` // requests in flight
	// Watches limits the total watches of the matching clients. It cannot be combined with Path or
	// Op.
	Watches int `json:"watches,omitempty"`
	// Sessions limits the connected sessions of the matching clients. Such a limit can match
	// clients only by address or by certificate identity, because nothing else is known before a
	// session exists.
	Sessions int `json:"sessions,omitempty"`

	Until time.Time `json:"until,omitzero"` // the expiry time, or zero if the limit does not expire
}

// Name identifies the limit by the requests that it selects, such as "client=10.0.0.7
// path=/config". Setting a limit replaces any existing limit with the same name.
func (l *Limit) Name() string {
	var all []string
	for _, selector := range []struct{ name, value string }{
		{"client", l.Client}, {"session", l.Session}, {"identity", l.Identity},
		{"tag", l.Tag}, {"path", l.Path}, {"op", l.Op},
	} {
		if selector.value != "" {
			all = append(all, selector.name+"="+selector.value)
		}
	}
	return strings.Join(all, " ")
}
