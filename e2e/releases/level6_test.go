//go:build foreign && linux

package releases

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// This file records and checks the stored features of release 0.7.0, which has feature level 6.

func hasLevel6(f *fixture) bool { return f.level6 }

// replacedDir is the parent, in each tier, of the znodes whose TTL was replaced.
const replacedDir = "/replaced"

// useReplacedTTLs creates a TTL znode in each tier, and replaces its TTL through a Go client.
func (r *recorder) useReplacedTTLs(part string) {
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	client := r.openClient(ctx)
	for _, prefix := range tierPrefixes {
		for _, ttl := range []time.Duration{time.Hour, decades} {
			_, err := client.Put(ctx, prefix+replacedDir+"/"+part, []byte(ttl.String()), data.TTL(ttl))
			check(r.t, err)
		}
	}
	check(r.t, client.Close())
}

// checkReplacedTTLs reads the TTLs from a backup, because no request returns them. It first moves
// the eventual znodes to the replicated tree, which is the part that strong.ScanBackup decodes.
func (w *workspace) checkReplacedTTLs() {
	w.run("routes set /services%s=strong --yes --move", replacedDir)
	w.run("backup ttls.strata")
	ttls := map[string]time.Duration{}
	_, err := strong.ScanBackup(strings.NewReader(w.read("ttls.strata")), backupscan.Visitor{
		Attachment: func(io.Reader) error { return nil },
		Znode: func(z *backupscan.Znode) error {
			ttls[z.Path] = z.TTL
			return nil
		},
	})
	check(w.t, err)

	var paths []string
	for _, part := range parts {
		for _, prefix := range tierPrefixes {
			paths = append(paths, prefix+replacedDir+"/"+part)
		}
		if w.level8 {
			paths = append(paths, expiringValue(part))
		}
	}
	for _, path := range paths {
		if ttls[path] != decades {
			w.t.Errorf("TTL of %s = %v, want %v", path, ttls[path], decades)
		}
	}
}

// checkForcedDrain fills the settings of a service with one large drain, and adds another. That
// displaces the oldest drains of unregistered instances, except for the forced one of useServices.
func (w *workspace) checkForcedDrain(part string) {
	const maxSettingsBytes = 256 << 10
	service := "shop-" + part
	path := tiers.OwnPath + "/services/" + url.PathEscape("/services/"+service)
	c := zktest.Connect(w.t, w.target.ZK).Super()
	c.MustCall(jute.OpSync, jute.AppendString(nil, path))
	stored := c.Must(zktest.Get(path))[0].Buffer()
	var settings struct {
		Drains map[string]map[string]string `json:"drains"`
	}
	check(w.t, json.Unmarshal(stored, &settings))
	var latest time.Time
	for _, drain := range settings.Drains {
		since, err := time.Parse(time.RFC3339Nano, drain["since"])
		check(w.t, err)
		if since.After(latest) {
			latest = since
		}
	}
	settings.Drains["filler"] = map[string]string{
		"id": "filler", "since": latest.Truncate(time.Second).Add(time.Second).Format(time.RFC3339),
		"why": strings.Repeat("x", maxSettingsBytes-len(stored)-100),
	}
	filled, err := json.Marshal(settings)
	check(w.t, err)
	c.Must(zktest.Set(path, string(filled)))

	w.run("services drain %s i8 --force --why %s", service, strings.Repeat("x", 250))
	var listed struct{ Drains []struct{ ID string } }
	check(w.t, json.Unmarshal([]byte(w.run("services drains %s -o json", service)), &listed))
	var ids []string
	for _, drain := range listed.Drains {
		ids = append(ids, drain.ID)
	}
	if !slices.Contains(ids, "i9") || slices.Contains(ids, "filler") {
		w.t.Errorf("drains of %s = %q, want the forced i9, and not the later filler", service, ids)
	}
}

// requireQuorumHistory checks that the stopped members have saved when they had a quorum.
func (r *recorder) requireQuorumHistory() {
	for _, name := range r.want.Members {
		if file := "three/" + name + "/strong/stable.db"; !strings.Contains(r.read(file), "strata/quorums") {
			r.t.Fatalf("%s has no history of quorums", file)
		}
	}
}

// checkQuorumHistory checks that the members can decode that history. They start without it too.
func (w *workspace) checkQuorumHistory(when string, members []*launch.Server) {
	for _, member := range members {
		for line := range strings.Lines(member.Log()) {
			if strings.Contains(line, "times of recent outages") {
				w.t.Errorf("%s: %s logged %q, want no warning about its history", when, member, line)
			}
		}
	}
}

// previousVoterDir belongs to an instance with Role Auto that handed over its vote when it stopped.
const previousVoterDir = "auto-previous"

// storedFleet describes the fleet of previousVoterDir.
type storedFleet struct {
	Address      string `json:"address"`
	Voter        string `json:"voter"` // the instance that has received the vote
	VoterAddress string `json:"voter_address"`
}

// openFleetInstance opens an instance of a fleet with one voter, and does not wait for it.
func (w *workspace) openFleetInstance(dir, bind, join string) *coord.Node {
	node, err := coord.Open(w.t.Context(), coord.Config{
		Role: coord.Auto, Voters: 1, Dir: w.path(dir), Bind: bind, Join: []string{join},
	})
	check(w.t, err)
	w.t.Cleanup(func() { check(w.t, node.Close()) })
	return node
}

func (r *recorder) recordPreviousVoter() {
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	fleet := &r.want.Fleet
	fleet.Address, fleet.VoterAddress = freeAddr(r.t), freeAddr(r.t)
	first := r.openFleetInstance(previousVoterDir, fleet.Address, fleet.Address)
	check(r.t, first.Ready(ctx))
	for _, path := range autoRolePaths {
		_, err := first.Put(ctx, path, []byte("the value of "+path))
		check(r.t, err)
	}
	second := r.openFleetInstance("auto-voter", fleet.VoterAddress, fleet.Address)
	check(r.t, second.Ready(ctx))
	fleet.Voter = second.Name()
	check(r.t, first.Close())

	// The instance learns the final list of voters as an instance without a vote.
	first = r.openFleetInstance(previousVoterDir, fleet.Address, fleet.VoterAddress)
	r.until("the first instance has stored that only the second one votes", func() bool {
		list := r.read(previousVoterDir + "/alive")
		return strings.Contains(list, fleet.VoterAddress) && !strings.Contains(list, fleet.Address)
	})
	check(r.t, first.Close())
	check(r.t, second.Close())
}

// recoveryReport has the fields of "strata recover -o json" that describe a previous voter.
type recoveryReport struct {
	PreviousVoter bool      `json:"previous_voter"`
	AsOf          time.Time `json:"as_of"`
	Stopped       time.Time `json:"stopped"`
	Outdated      bool      `json:"outdated"`
}

func (w *workspace) inspectPreviousVoter() (report recoveryReport) {
	output := w.run("recover --data-dir %s --dry-run -o json", previousVoterDir)
	check(w.t, json.Unmarshal([]byte(output), &report))
	return report
}

// redateLastStop makes the previous voter appear to have run for the given time after its last log
// entry, and returns the time of that stop. newWorkspace has overwritten the recorded one.
func (w *workspace) redateLastStop(after time.Duration) time.Time {
	stopped := w.inspectPreviousVoter().AsOf.Add(after).Truncate(time.Second)
	check(w.t, os.Chtimes(w.path(previousVoterDir+"/alive"), stopped, stopped))
	return stopped
}

func TestPreviousVoterOfEarlierReleasesNamesVoterAndCanBeRecovered(t *testing.T) {
	forEachFixture(t, hasLevel6, func(t *testing.T, w *workspace) {
		for after, outdated := range map[time.Duration]bool{time.Second: false, time.Hour: true} {
			stopped := w.redateLastStop(after)
			got := w.inspectPreviousVoter()
			if !got.PreviousVoter || !got.Stopped.Equal(stopped) || got.Outdated != outdated {
				t.Errorf("strata recover --dry-run = %+v, want a previous voter with Stopped:%v Outdated:%t",
					got, stopped, outdated)
			}
		}

		bind := freeAddr(t)
		node := w.openFleetInstance(previousVoterDir, bind, bind)
		want := fmt.Sprintf("waiting for voter %s at %s", w.want.Fleet.Voter, w.want.Fleet.VoterAddress)
		polltest.UntilNoError(t, "the instance names its voter", pollInterval, waitTimeout, func() error {
			if got := fmt.Sprint(node.ReadyErr()); !strings.Contains(got, want) {
				return fmt.Errorf("ReadyErr = %s, want %q", got, want)
			}
			return nil
		})
		check(t, node.Close())

		w.run("recover --data-dir %s --allow-outdated --yes", previousVoterDir)
		node, ctx := w.openAutoRole(previousVoterDir, freeAddr(t))
		w.checkAutoRolePaths(ctx, node)
	})
}
