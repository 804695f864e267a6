package stage

import "strings"

// Heartbeat is the periodic health report that one consumer of configuration (a config.Value, Group
// or Reader) writes during a rollout. It has no timestamp, because the rollout controller measures
// freshness with its own clock.
type Heartbeat struct {
	Labels map[string]string `json:"labels,omitempty"`
	// Uses lists the changed values that this consumer reads, as indexes into Release.Changes.
	Uses []int `json:"uses,omitempty"`
	// Healthy is true if the consumer uses the new version of each value in Uses, and its checks
	// pass.
	Healthy bool `json:"healthy,omitempty"`
	// Metrics names the metrics that the rollout's conditions (Release.While) refer to and that
	// currently have a value.
	Metrics []string `json:"metrics,omitempty"`
}

// MaxReport is the maximum size of a report in bytes. Larger reports are ignored.
const MaxReport = 64 << 10

const livePrefix = "live."

// Live returns the suffix for the name of the znode that holds a Heartbeat. The ID in it is random,
// so that a restarted process cannot hide the crash of its predecessor.
func Live(id string) Mark { return Mark(livePrefix + id) }

// IsLive reports whether m is the name suffix of a znode that holds a Heartbeat.
func (m Mark) IsLive() bool { return strings.HasPrefix(string(m), livePrefix) }
