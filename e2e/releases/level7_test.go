//go:build foreign && linux

package releases

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/e2e/internal/launch"
)

// This file records and checks the stored features of release 0.10.0, which has feature level 7.

// stoppedGroup is a shard group that has lost its only instance.
const stoppedGroup = "/locks/stopped"

// recordStoppedGroup runs stoppedGroup until every member has saved its path.
func (r *recorder) recordStoppedGroup() {
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	client := r.openClient(ctx)
	instance, err := shard.Join(ctx, client, stoppedGroup, shardConfig(2))
	check(r.t, err)
	for _, name := range r.want.Members {
		r.until(name+" has saved the shard group", func() bool {
			return strings.Contains(r.read("three/"+name+"/shard-groups.json"), stoppedGroup)
		})
	}
	check(r.t, instance.Close())
	check(r.t, client.Close())
	// The cleanup of empty containers would otherwise change the tree during a test.
	for _, name := range []string{"assignments", "instances", "shard-coordinator"} {
		r.run("rm -r %s/%s", stoppedGroup, name)
	}
}

// checkStoppedGroup checks that the members report the group, which only their files identify.
func (w *workspace) checkStoppedGroup(when string, members []*launch.Server) {
	for _, member := range members {
		w.until(when+": "+member.String()+" reports the stopped shard group", func() bool {
			var listed struct{ Stopped []string }
			check(w.t, json.Unmarshal([]byte(w.get(member, "/v1/shards")), &listed))
			return slices.Contains(listed.Stopped, stoppedGroup)
		})
	}
}

// reportedSince returns the time at which each member first saw feature level 7.
func (w *workspace) reportedSince() (times []int64) {
	for _, name := range w.want.Members {
		text := w.read(w.cluster + "/" + name + "/eventual/reported-since")
		millis, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		check(w.t, err)
		times = append(times, millis)
	}
	return times
}

// checkReportedSince checks that the members have loaded that time. Otherwise they replace it.
func (w *workspace) checkReportedSince() {
	if got, want := w.reportedSince(), w.want.ReportedSince; !slices.Equal(got, want) {
		w.t.Errorf("times in reported-since = %v, want %v", got, want)
	}
}

// checkExpiringDrains repeats the drains of useServices that were not forced. The command would
// keep the mark of a forced one, which differs only in the fraction of its stored time.
func (w *workspace) checkExpiringDrains() {
	const want = "unregistered for an hour"
	for _, part := range parts {
		if got := w.run("services drain shop-%s i2 --why again", part); !strings.Contains(got, want) {
			w.t.Errorf("repeated drain of i2 in shop-%s = %q, want a text with %q", part, got, want)
		}
	}
}

// canaryFiles returns the files of the canaries in useReleases, and their sidecars. The canaries
// stopped during a stage, so the files have the values of releases that were then rolled back.
func (r *recorder) canaryFiles() (names []string) {
	paths, err := filepath.Glob(r.path("*canary.*"))
	check(r.t, err)
	for _, path := range paths {
		names = append(names, filepath.Base(path))
	}
	return names
}

// checkStageSidecars syncs the canaries' files from a missing znode, so that only the sidecars have
// the content from before the stage.
func (w *workspace) checkStageSidecars() {
	for _, part := range parts {
		file := "canary." + part
		if got := w.read(file); got != "after" {
			w.t.Fatalf("%s = %q, want the staged value %q", file, got, "after")
		}
		r := w.try("config sync --once /config/missing=" + file)
		if got := w.read(file); got != "before" {
			w.t.Errorf("%s after a failed pass = %q, want %q: %v", file, got, "before", r.err)
		}
	}
}
