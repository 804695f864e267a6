//go:build foreign && linux

package migration

import (
	"os"
	"testing"
)

// The command is killed while the servers stop ZooKeeper, so the switch is certainly undecided.
func TestServersAbortInterruptedCutover(t *testing.T) {
	e := newEnsemble(t, strataBinary(t), serverJars(t), layout{
		voters: 3,
		flags: func(_ *testing.T, s *server) []string {
			return []string{"--stop-command", "sh " + s.file("stop") + "; touch " + s.file("stopped") + "; sleep 2"}
		},
	})
	c := newClients(t, e)
	view := c.view(t)
	command := start(t, e.binary, e.args(e.servers[0], "cutover")...)
	for _, s := range e.servers {
		until(t, "ZooKeeper is stopped", func() bool { _, err := os.Stat(s.file("stopped")); return err == nil })
	}
	command.Kill()
	e.migrate(t, "the switch from zookeeper to strata is unfinished", "status")
	for _, s := range e.servers {
		until(t, "ZooKeeper serves on "+s.client, func() bool { return s.system() == "zookeeper" })
	}
	c.expect(t, "the takeover", view)
	e.migrate(t, "", "status")
	e.migrate(t, "", "cutover")
	c.expect(t, "the repeated cutover", view)
}
