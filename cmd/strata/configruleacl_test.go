//go:build integration || long

package main

import "testing"

func TestRuleCommandsRespectACLsOfProtectedZnodes(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	login := loginArgs(t, "shop")
	const set = "config rule set --format json "
	expectCommand(t, "config set /config/db secret"+login, 0, "")
	expectCommand(t, set+"/config/db", 1, "admin permission on /config/db")
	expectCommand(t, set+"/config/db"+login, 4, "/config/db: bad value")
	expectCommand(t, set+"/config/db --keep"+login, 0, "")
	expectCommand(t, "config rule rm /config/db", 1, "admin permission on /config/db")
	expectCommand(t, "config rule rm /config/db"+login, 0, "")
	expectCommand(t, set+"/config --dry-run -o json", 0, `"set":false,"bad":[],"hidden":1`)
	expectCommand(t, set+"/config", 0, "1 hidden")
	expectCommand(t, "config set /config/db other"+login, 1, "bad value")
}
