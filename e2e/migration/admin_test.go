//go:build foreign && linux

package migration

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/go-zookeeper/zk"
)

func TestMigratedMemberServesBackupsOnlyWithLocalToken(t *testing.T) {
	e := newEnsemble(t, strataBinary(t), serverJars(t), standalone)
	e.migrate(t, "", "cutover")
	s := e.servers[0]
	response, err := http.Get("http://" + s.admin + "/v1/backup")
	check(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusUnauthorized {
		t.Errorf("anonymous GET /v1/backup = %s, want 401", response.Status)
	}
	run(t, e.binary, "backup", s.file("backup"), "--admin", s.admin)
}

func TestRollbackKeepsEffectsOfRestoreAndEndedSession(t *testing.T) {
	e := newEnsemble(t, strataBinary(t), serverJars(t), layout{voters: 2})
	e.migrate(t, "", "cutover")
	e.awaitAll(t)
	s := e.servers[0]
	admin := func(args ...string) {
		t.Helper()
		run(t, e.binary, append(args, "--admin", s.admin)...)
	}

	// A session without ephemeral znodes survives a restore, which moves the zxid far ahead.
	survivor := connect(t, e.hosts)
	session := survivor.SessionID()
	_, err := survivor.Create("/saved", []byte("before"), 0, openACL)
	check(t, err)
	admin("backup", s.file("backup"))
	_, err = survivor.Set("/saved", []byte("after"), -1)
	check(t, err)
	admin("restore", s.file("backup"), "--yes")

	holder := connect(t, e.hosts)
	_, err = holder.Create("/held", nil, zk.FlagEphemeral, openACL)
	check(t, err)
	admin("sessions", "end", fmt.Sprintf("%#x", uint64(holder.SessionID())))

	c := newClients(t, e)
	view := c.view(t)
	e.migrate(t, "", "rollback")
	c.expect(t, "the rollback", view)
	c.rewrite(t)
	until(t, "the session is connected", func() bool { _, err := survivor.Sync("/"); return err == nil })
	if got := survivor.SessionID(); got != session {
		t.Errorf("session after the restore and the rollback = %#x, want %#x", got, session)
	}
	if data, _, err := survivor.Get("/saved"); err != nil || string(data) != "before" {
		t.Errorf("/saved = %q, %v, want the value in the backup", data, err)
	}
	if exists, _, err := survivor.Exists("/held"); err != nil || exists {
		t.Errorf("Exists(/held) = %v, %v, want the ended session's znode to be deleted", exists, err)
	}
}
