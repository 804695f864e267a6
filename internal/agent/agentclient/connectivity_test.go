package agentclient

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// Each case lists what happens after the loss of a connection.
func TestConnectivityTransitions(t *testing.T) {
	for steps, want := range map[string]Connectivity{
		"":                        Online,
		"grace":                   FailingOver,
		"wait":                    Offline,
		"quorum wait wait":        FailingOver,
		"no-quorum wait":          Offline,
		"quorum wait no-quorum":   Offline,
		"quorum wait lost":        FailingOver,
		"quorum wait lost wait":   Offline,
		"wait quorum":             Offline,
		"wait quorum lost":        Offline,
		"wait no-quorum restored": FailingOver,
		"wait restored lost wait": Offline,
		"wait restored wait":      Offline,
		"restored quorum wait":    FailingOver,
		"quorum failover-timeout": Offline,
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
			if got := c.Connectivity(); got != want {
				t.Errorf("Connectivity() after %q = %s, want %s", steps, got, want)
			}
		})
	}
}
