//go:build foreign && linux

package migration

import (
	"net/http"
	"testing"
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
