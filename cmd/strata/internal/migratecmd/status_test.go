package migratecmd

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
)

// fixedAgent is a cutover.Transport to an agent that always sends the same response.
type fixedAgent struct {
	cutover.Transport
	response cutover.Response
}

func (a fixedAgent) Call(context.Context, string, *cutover.Request) (*cutover.Response, error) {
	return &a.response, nil
}

func TestStatusFailsAndNamesSwitchWhileNeitherSystemServes(t *testing.T) {
	zooKeeper, strata := cutover.Plan{System: cutover.ZooKeeper}, cutover.Plan{System: cutover.Strata}
	stopped := cutover.Record{Plan: zooKeeper, Promised: 1, Stopped: time.Now()}
	down := &cutover.Observation{State: cutover.NotRunning}
	for name, tc := range map[string]struct {
		response cutover.Response
		want     string
	}{
		"stopped": {
			cutover.Response{Record: stopped, Observed: down},
			"from zookeeper to strata is unfinished: if its command was interrupted, the servers finish",
		},
		"committed": {
			cutover.Response{Record: cutover.Record{Plan: strata, Tentative: true}, Observed: down},
			"the switch to strata is unfinished",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			cmd := new(cobra.Command)
			cmd.SetContext(t.Context())
			cmd.SetOut(&out)
			err := printStatus(cmd, &cutover.Coordinator{
				Peers:     []cutover.Peer{{Name: "server.1", Voter: true}},
				Transport: fixedAgent{response: tc.response},
			})
			if !strings.Contains(fmt.Sprint(err), tc.want) {
				t.Errorf("status = %v, want an error with %q", err, tc.want)
			}
			if !strings.Contains(out.String(), "switch in progress") {
				t.Errorf("status printed %q, want a switch in progress", out.String())
			}
		})
	}
}
