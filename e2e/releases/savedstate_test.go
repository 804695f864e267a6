//go:build foreign && linux

package releases

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// This file records and checks what the members of release 0.11.0 store about themselves.

// safeDefaults is the setting without which release 0.11.0 turns off its safe defaults.
const safeDefaults = `"safe_defaults": true`

// requireSavedState checks that the stopped members have stored their time and their settings.
func (r *recorder) requireSavedState() {
	for _, name := range r.want.Members {
		for file, want := range map[string]string{
			"strong/stable.db": "strata/savedtime",
			"cluster.json":     safeDefaults,
		} {
			if file = "three/" + name + "/" + file; !strings.Contains(r.read(file), want) {
				r.t.Fatalf("%s lacks %s", file, want)
			}
		}
	}
}

// A member serves readonly routes without a quorum only if it can decode its saved time.
func TestMemberWithoutQuorumServesStateSavedByEarlierReleases(t *testing.T) {
	hasSavedState := func(f *fixture) bool { return f.savedState }
	forEachFixture(t, hasSavedState, func(t *testing.T, w *workspace) {
		minStaleness := time.Since(w.want.Stopped).Truncate(time.Millisecond)
		binds := w.newBinds()
		member := w.startMember(w.cluster, w.want.Members[0], binds[0], binds)

		var got struct {
			Value       string `json:"value"`
			StalenessMS int64  `json:"staleness_ms"`
		}
		polltest.UntilNoError(t, "the member serves /config/app", pollInterval, waitTimeout, func() error {
			body, err := member.Get("/v1/config/value?path=/config/app")
			if err != nil {
				return err
			}
			return json.Unmarshal([]byte(body), &got)
		})
		if want := "timeout=4"; got.Value != want {
			t.Errorf("/config/app = %q, want %q, which only the log has", got.Value, want)
		}
		if staleness := time.Duration(got.StalenessMS) * time.Millisecond; staleness < minStaleness {
			t.Errorf("staleness = %v, want at least the %v since the recording", staleness, minStaleness)
		}
	})
}

// clientAddressPattern matches a server in /zookeeper/config that has a client address.
var clientAddressPattern = regexp.MustCompile(`(?m)^server\..*;.+`)

// checkSafeDefaults checks that the members hide their unconfigured client addresses, whichever
// release has created the cluster. They must also keep a stored safe_defaults, as imports have it.
func (w *workspace) checkSafeDefaults(when string, members []*launch.Server) {
	for _, member := range members {
		config := zktest.Connect(w.t, member.ZK).Must(zktest.Get("/zookeeper/config"))[0].Buffer()
		if clientAddressPattern.Match(config) {
			w.t.Errorf("%s: /zookeeper/config at %s = %q, want no client addresses", when, member, config)
		}
		file := w.cluster + "/" + member.Name + "/cluster.json"
		if w.savedState && !strings.Contains(w.read(file), safeDefaults) {
			w.t.Errorf("%s: %s has lost %s", when, file, safeDefaults)
		}
	}
}
