//go:build foreign && linux

package releases

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
)

// This file records and checks a second cluster, which was founded with an even number of voters.
// Its first member has stored an HTTP registration, and its agent has registered a listed service.

const (
	fourDir    = "four"
	evenVoters = `"even_voters": true`

	listingAgentDir    = "listing-agent"
	listingAgentConfig = "listing-agent.yaml"
	listedService      = `services:
  - name: listed
    address: 192.0.2.5:80
    id: web-1
    zone: b
    version: "1.2"
    weight: 0.5
    port: {admin: 81}
    meta: {team: x}
    check-command: "true"
`
	listedInstanceJSON = `{"address": "192.0.2.5:80", "zone": "b", "version": "1.2", "weight": 0.5,
		"ports": {"admin": 81}, "metadata": {"team": "x"}}`
)

var fourNames = []string{"one", "two", "three", "four"}

func (w *workspace) startListingAgent() *launch.Server {
	return w.awaitReady(w.startServer(listingAgentDir,
		"agent", "--dir", listingAgentDir, "--config", listingAgentConfig))
}

// recordFourVoters leaves neither instance in the cluster, so that only their servers' files have
// them.
func (r *recorder) recordFourVoters() {
	for range fourNames {
		r.want.FourAddresses = append(r.want.FourAddresses, freeAddr(r.t))
	}
	members := r.startMembers(fourDir, fourNames, r.want.FourAddresses)
	observer := zktest.Connect(r.t, members[1].ZK)

	r.write(listingAgentConfig, listedService)
	r.stopRegistrar(r.startListingAgent(), observer, "/services/listed/web-1")
	r.registerAndStop(members[0], observer)
	r.stop(members[1:]...)
	r.checkEvenVoters()
}

func (w *workspace) checkEvenVoters() {
	for _, name := range fourNames {
		if file := fourDir + "/" + name + "/cluster.json"; !strings.Contains(w.read(file), evenVoters) {
			w.t.Errorf("%s = %s, want %s", file, w.read(file), evenVoters)
		}
	}
}

// startFourVoters starts the members without --bootstrap-expect, so that no flag implies the
// setting even_voters.
func (w *workspace) startFourVoters() []*launch.Server {
	for range fourNames {
		w.join = append(w.join, freeAddr(w.t))
	}
	return w.startMembers(fourDir, fourNames, w.join)
}

// A change of routes rewrites all settings. Without even_voters, the leader would suspend the vote
// of a member that is down.
func TestEvenVotersOfEarlierReleasesOutlastsChangeOfSettings(t *testing.T) {
	forEachFixture(t, hasLevel8, func(t *testing.T, w *workspace) {
		const prefix = "/rerouted"
		members := w.startFourVoters()
		w.until("the routes are changed", func() bool {
			return w.try("routes set "+prefix+"=readonly --yes").err == nil
		})
		for _, name := range fourNames {
			w.until(name+" has saved the new settings", func() bool {
				return strings.Contains(w.read(fourDir+"/"+name+"/cluster.json"), prefix)
			})
		}
		w.stop(members...)
		w.checkEvenVoters()
	})
}

func TestMemberAndAgentRestoreRegistrationsOfEarlierReleases(t *testing.T) {
	forEachFixture(t, hasLevel8, func(t *testing.T, w *workspace) {
		w.redateRegistration(fourDir + "/one")
		observer := w.startFourVoters()[1]
		w.awaitHTTPRegistration(observer)

		w.startListingAgent()
		w.awaitInstance(observer, "/v1/services/listed/web-1", listedInstanceJSON)
	})
}
