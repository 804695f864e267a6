package agentclient

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// Each case lists what happens after the loss of a connection.
func TestConnectivityTransitions(t *testing.T) {
	for steps, want := range map[string]watch.Connectivity{
		"":                        watch.Online,
		"grace":                   watch.FailingOver,
		"wait":                    watch.Offline,
		"quorum wait wait":        watch.FailingOver,
		"no-quorum wait":          watch.Offline,
		"quorum wait no-quorum":   watch.Offline,
		"quorum wait lost":        watch.FailingOver,
		"quorum wait lost wait":   watch.Offline,
		"wait quorum":             watch.Offline,
		"wait quorum lost":        watch.Offline,
		"wait no-quorum restored": watch.FailingOver,
		"wait restored lost wait": watch.Offline,
		"wait restored wait":      watch.Offline,
		"restored quorum wait":    watch.FailingOver,
		"quorum failover-timeout": watch.Offline,
	} {
		faketime.Test(t, func(t *testing.T) {
			c := &Client{ctx: t.Context()}
			d := &c.rpc
			d.init(c)
			d.link = new(protocol.Link)
			d.disconnect()
			actions := map[string]func(){
				"grace":            func() { <-time.After(failoverGrace) },
				"wait":             func() { <-time.After(searchTimeout) },
				"quorum":           func() { d.recordQuorum(true) },
				"no-quorum":        func() { d.recordQuorum(false) },
				"lost":             d.disconnect,
				"restored":         d.resume,
				"failover-timeout": func() { d.failAll(errConnLost) },
			}
			for step := range strings.FieldsSeq(steps) {
				actions[step]()
			}
			if got := c.WatchStream().Connectivity(); got != want {
				t.Errorf("Connectivity() after %q = %s, want %s", steps, got, want)
			}
		})
	}
}
