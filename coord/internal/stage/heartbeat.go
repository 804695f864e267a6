package stage

import "strings"

// Heartbeat is the periodic report of one reporter: a Value, a Group or a Reader. It has no
// timestamp, because the controller measures freshness with its own clock.
type Heartbeat struct {
	Labels map[string]string `json:"labels,omitempty"`
	// Uses lists the values that the reporter consumes, as indexes into Release.Changes.
	Uses []int `json:"uses,omitempty"`
	// Healthy is true if the staged version of each of these values is in use and passes the
	// reporter's checks.
	Healthy bool `json:"healthy,omitempty"`
	// Metrics lists the metrics of Release.While that currently have a value.
	Metrics []string `json:"metrics,omitempty"`
}

// MaxReport is the maximum size of a report in bytes. Larger reports are ignored.
const MaxReport = 64 << 10

const livePrefix = "live."

// Live returns the mark of a reporter's Heartbeat. IDs are random, so that a restarted process
// cannot hide the crash of its predecessor.
func Live(id string) Mark { return Mark(livePrefix + id) }

// IsLive reports whether m marks a Heartbeat.
func (m Mark) IsLive() bool { return strings.HasPrefix(string(m), livePrefix) }
