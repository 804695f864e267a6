package stage

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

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

const leftPrefix = "left."

// Left returns the suffix that declares the planned exit of the reporter whose heartbeat has the
// suffix m.
func (m Mark) Left() Mark { return Mark(leftPrefix + strings.TrimPrefix(string(m), livePrefix)) }

// IsLeft reports whether m declares a planned exit.
func (m Mark) IsLeft() bool { return strings.HasPrefix(string(m), leftPrefix) }

// ReportExit declares the planned exit of the reporter on host whose heartbeat has the suffix live.
// It retries until ctx is done, and succeeds if the release no longer exists.
func ReportExit(ctx context.Context, t tiers.Tier, release, host string, live Mark) error {
	op := tiers.Op{Kind: tiers.OpCreate, Path: ReportPath(release, host, live.Left()),
		Mode: tiers.Persistent, ACL: tiers.OpenACL}
	var attempts retry.Attempts
	err := attempts.Do(ctx, retry.Transient, func() error {
		err := steps.Apply(ctx, t, op)
		if errors.Is(err, tiers.ErrNodeExists) || errors.Is(err, tiers.ErrNoNode) {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("report the planned exit of %q to staged release %s: %w", host, release, err)
	}
	return nil
}
