package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/tiers"
)

const limitsPath = tiers.OwnPath + "/limits"

func TestEveryChangeOfTransactionIsAuthorized(t *testing.T) {
	check := tiers.Op{Kind: tiers.OpCheck, Path: planPath, Version: tiers.AnyVersion}
	allowed, forbidden := create(servicesPath+"/%2Fopen", ""), create(limitsPath, "")
	checkDecisions(t, map[string]decision{
		"reads and other paths": {ops: ops{
			check, {Kind: tiers.OpGet, Path: limitsPath}, set("/open", ""), allowed,
			create(tiers.OwnPath+"x", ""), {Kind: tiers.OpCheck, Path: QuotaRoot},
			create(QuotaRoot+"/open", ""),
		}},
		"after a read":            {ops: ops{check, forbidden}, want: errDenied, at: 1},
		"after an allowed change": {ops: ops{allowed, forbidden}, want: errDenied, at: 1},
		"before an allowed one":   {ops: ops{forbidden, allowed}, want: errDenied},
		"quota after an allowed one": {
			ops:  ops{set("/open", ""), create(QuotaRoot+"/open", ""), create(QuotaRoot+"/team", "")},
			want: errDenied, at: 2,
		},
		"super user": {
			caller: ids{{Scheme: "super"}}, ops: ops{forbidden, create(QuotaRoot+"/team", "")},
		},
		"set the ACL of own settings": {
			given: ops{allowed}, ops: ops{{Kind: tiers.OpSetACL, Path: allowed.Path, ACL: private}},
			want: errDenied,
		},
		"invalid path": {
			ops: ops{create(rolloutsPath+"/.", recordOf(".", "/open"))}, want: errDenied,
		},
	})
}

// A child would keep its parent from being deleted, or hold data that no ACL accounts for.
func TestRecordsHaveNoOtherDescendants(t *testing.T) {
	service, store := servicesPath+"/%2Fopen", tiers.PiecesPath+"/a"
	for path, data := range map[string]string{
		rolloutsPath + "/mine/x":           mine,
		releasesPath + "/old/x":            recordOf("old", "/open/a"),
		service + "/x":                     "",
		store + "/00/x":                    "",
		reportsPath + "/mine/web/x":        "",
		stagedPath + "/mine/%2Fopen%2Fa/x": "",
		planPath + "/x":                    "",
	} {
		checkDecisions(t, map[string]decision{path: {
			given: ops{create(store, "/open"), create(tiers.ParentPath(path), data)},
			ops:   ops{create(path, data), set("/open/a", "")}, want: errDenied,
		}})
	}
}

func TestAnyCallerCreatesDirectoriesOnlyInStandardForm(t *testing.T) {
	createOnly := []tiers.ACL{{Perms: tiers.PermCreate, Who: tiers.Anyone}}
	for _, dir := range []string{
		tiers.OwnPath, rulepath.Root, planPath, releasesPath, rolloutsPath, stagedPath, reportsPath,
		servicesPath, tiers.PiecesPath,
	} {
		standard, other := tiers.OpenACL, createOnly
		if dir == tiers.PiecesPath {
			standard, other = other, standard
		}
		op := withACL(create(dir, ""), standard)
		s := newState()
		decision{ops: ops{withACL(remove(dir), standard)}, want: errDenied}.check(t, "delete "+dir, s)
		delete(s.znodes, dir)
		for name, d := range map[string]decision{
			"standard":  {ops: ops{op}},
			"other ACL": {ops: ops{withACL(op, other)}, want: errDenied},
			"with data": {ops: ops{withACL(create(dir, "x"), standard)}, want: errDenied},
			"container": {ops: ops{withMode(op, tiers.Container)}, want: errDenied},
		} {
			d.check(t, fmt.Sprintf("create %s, %s", dir, name), s)
		}
	}
}

// Clients retry after a conflict, but not after a denial.
func TestDenialReportsEarlierConflictInstead(t *testing.T) {
	forbidden, settings := create(limitsPath, ""), create(servicesPath+"/%2Fopen", "")
	check := func(path string, version int32) tiers.Op {
		return tiers.Op{Kind: tiers.OpCheck, Path: path, Version: version}
	}
	checkDecisions(t, map[string]decision{
		"exists":         {given: ops{forbidden}, ops: ops{forbidden}, want: tiers.ErrNodeExists},
		"missing":        {ops: ops{set(limitsPath, "")}, want: tiers.ErrNoNode},
		"missing parent": {ops: ops{create(limitsPath+"/a", "")}, want: tiers.ErrNoNode},
		"other version": {
			ops: ops{settings, check(planPath, 1), forbidden}, want: tiers.ErrBadVersion, at: 1,
		},
		"other version after a check": {
			ops:  ops{check(planPath, 0), withVersion(remove(planPath), 1)},
			want: tiers.ErrBadVersion, at: 1,
		},
		"same version":   {ops: ops{check(planPath, 0), forbidden}, want: errDenied, at: 1},
		"later conflict": {ops: ops{forbidden, check(planPath, 1)}, want: errDenied},
		"conflict elsewhere": {
			ops: ops{set("/team/missing", ""), forbidden}, want: errDenied, at: 1,
		},
		"missing for a read": {
			ops: ops{{Kind: tiers.OpGet, Path: limitsPath}, forbidden}, want: errDenied, at: 1,
		},
		"created earlier": {
			ops:  ops{settings, set(settings.Path, ""), create(settings.Path+"/x", "")},
			want: errDenied, at: 2,
		},
		"sequential": {
			ops: ops{withMode(create(planPath, ""), tiers.PersistentSequential)}, want: errDenied,
		},
		"version of an ACL": {
			ops: ops{{Kind: tiers.OpSetACL, Path: planPath, Version: 1}}, want: errDenied,
		},
	})
}

func TestChunksRequireWritePermissionOnTheirValue(t *testing.T) {
	const open, team, fresh = tiers.PiecesPath + "/open", tiers.PiecesPath + "/team", tiers.PiecesPath + "/new"
	stores := ops{
		create(open, "/open/a"), create(open+"/turn", ""), create(open+"/00", "x"),
		create(team, "/team"), create(team+"/turn", ""),
	}
	decisions := map[string]decision{
		"add chunks":          {ops: ops{create(open+"/01", "x"), set(open+"/turn", "")}},
		"guard of other path": {ops: ops{set(team+"/turn", "")}, want: errDenied},
		"second store": {
			ops: ops{create(open+"/01", "x"), create(team+"/01", "x")}, want: errDenied, at: 1,
		},
		"data in the guard": {ops: ops{set(open+"/turn", "x")}, want: errDenied},
		"delete the guard":  {ops: ops{remove(open + "/turn")}, want: errDenied},
		"empty a chunk":     {ops: ops{set(open+"/00", "")}, want: errDenied},
		"new store":         {ops: ops{create(fresh, "/open/new"), create(fresh+"/turn", "")}},
		"store of a system znode": {
			ops: ops{create(fresh, QuotaRoot), create(fresh+"/turn", "")}, want: errDenied,
		},
		"store of an invalid path": {
			ops: ops{create(fresh, "/open/"), create(fresh+"/turn", "")}, want: errDenied,
		},
		"claim another store": {
			ops: ops{create(team+"/01", "x"), create(team, "/open/a")}, want: errDenied,
		},
		"retarget a store without a guard": {
			given: ops{create(fresh, "/open/a")},
			ops:   ops{set(fresh, "/team"), create(fresh+"/turn", "")}, want: errDenied,
		},
	}
	for name, d := range decisions {
		d.given = append(d.given, stores...)
		decisions[name] = d
	}
	checkDecisions(t, decisions)
}

func TestRulesRequireAdminPermissionOnTheirSubtree(t *testing.T) {
	rule, teamRule := create(rulepath.Of("/open"), ""), create(rulepath.Of("/team"), "")
	activate := func(rule tiers.Op) ops { return ops{create(rule.Path+"/x", ""), remove(rule.Path + "/x")} }
	privateDir := ops{withACL(create("/open/dir", ""), private), create("/open/dir/leaf", "")}
	const alias = rulepath.Root + "/%2Fopen%"
	checkDecisions(t, map[string]decision{
		"update":   {given: ops{rule}, ops: ops{set(rule.Path, "")}},
		"delete":   {given: ops{rule}, ops: ops{remove(rule.Path)}},
		"activate": {given: append(ops{rule}, privateDir...), ops: activate(rule)},
		"update for /team": {
			given: ops{teamRule}, ops: ops{set(teamRule.Path, "")}, want: errDenied,
		},
		"delete for /team":    {given: ops{teamRule}, ops: ops{remove(teamRule.Path)}, want: errDenied},
		"activate for /team":  {given: ops{teamRule}, ops: activate(teamRule), want: errDenied},
		"missing below /team": {ops: ops{create(rulepath.Of("/team/a/b"), "")}, want: errDenied},
		"delete above a private directory": {
			given: append(ops{rule}, privateDir...), ops: ops{remove(rule.Path)}, want: errDenied,
		},
		"second rule above a private directory": {
			given: privateDir, ops: ops{create(rulepath.Of("/open/a"), ""), rule},
			want: errDenied, at: 1,
		},
		"child that is created again": {
			given: ops{rule}, ops: append(activate(rule), create(rule.Path+"/x", "")), want: errDenied,
		},
		"root above private system znodes": {
			given: ops{create("/", ""), withACL(create(systemPath, ""), private)},
			ops:   ops{create(rulepath.Of("/"), "")},
		},
		"name that is no path": {
			given: ops{create("/", ""), create(rulepath.Root+"/open", "")},
			ops:   ops{remove(rulepath.Root + "/open")}, want: errDenied,
		},
		"create a second spelling": {
			given: ops{create("/", "")}, ops: ops{create(alias, "")}, want: errDenied,
		},
		"delete a second spelling": {
			given: ops{create("/", ""), create(alias, "")}, ops: ops{remove(alias)},
		},
	})
}

func TestServiceSettingsRequireWritePermissionOnReplicatedService(t *testing.T) {
	const open, team, maxBytes = servicesPath + "/%2Fopen", servicesPath + "/%2Fteam", 256 << 10
	existing := ops{create(open, ""), create(team, "")}
	checkDecisions(t, map[string]decision{
		"update":           {given: existing, ops: ops{set(open, strings.Repeat("x", maxBytes))}},
		"delete":           {given: existing, ops: ops{remove(open)}},
		"too large":        {ops: ops{create(open, strings.Repeat("x", maxBytes+1))}, want: errDenied},
		"update for /team": {given: existing, ops: ops{set(team, "")}, want: errDenied},
		"delete for /team": {given: existing, ops: ops{remove(team)}, want: errDenied},
		"eventual service": {ops: ops{create(team+"%2Fapi", "")}},
		"invalid path":     {ops: ops{create(servicesPath+"/open", "")}, want: errDenied},
	})
}

func TestQuotasRequireAdminPermission(t *testing.T) {
	const q = QuotaRoot
	own := withACL(create("/locked/dir/own", ""), private)
	below := ops{withACL(create("/locked/dir", ""), readOnly), own}
	limits := func(path string) tiers.Op { return create(q+path+LimitsName, "count=1") }
	dir, owner := create(q+"/locked", ""), ids{alice}
	checkDecisions(t, map[string]decision{
		"directory two levels above": {given: below, caller: owner, ops: ops{dir}},
		"directory of another owner": {given: below, ops: ops{dir}, want: errDenied},
		"directory for a missing path": {
			given: ops{create("/locked/open", "")}, ops: ops{dir, remove(q + "/locked/missing")},
			want: errDenied, at: 1,
		},
		"directory with data": {
			given: below, caller: owner, ops: ops{create(dir.Path, "x")}, want: errDenied,
		},
		"ephemeral directory": {
			given: below, caller: owner, ops: ops{withMode(dir, tiers.Ephemeral)}, want: errDenied,
		},
		"update of a directory": {
			given: below, caller: owner, ops: ops{set(dir.Path, "")}, want: errDenied,
		},
		"second directory": {
			given: append(ops{withACL(create("/other", ""), readOnly)}, below...), caller: owner,
			ops: ops{dir, create(q+"/other", "")}, want: errDenied, at: 1,
		},
		"limits above an own path": {
			given: below, caller: owner, ops: ops{remove(q + "/locked" + LimitsName)}, want: errDenied,
		},
		"usage above an own path": {
			given: below, caller: owner, ops: ops{remove(q + "/locked" + StatsName)}, want: errDenied,
		},
		"update below another quota": {
			given: append(ops{limits("/locked"), limits(own.Path)}, below...), caller: owner,
			ops: ops{set(limits(own.Path).Path, "count=2")},
		},
		"create two levels below another quota": {
			given: append(ops{limits("/locked"), create(q+own.Path, "")}, below...), caller: owner,
			ops: ops{limits(own.Path)}, want: errDenied,
		},
		"nearest quota is own": {
			given: append(ops{limits("/locked"), limits(own.Path)}, below...), caller: owner,
			ops: ops{limits(own.Path + "/a")},
		},
		"only a farther quota is own": {
			given: ops{limits("/open"), limits("/open/a"), withACL(create("/open/a", ""), readOnly),
				create("/open/a/b", "")},
			ops: ops{limits("/open/a/b")}, want: errDenied,
		},
		"private path below an own quota": {
			given: ops{limits("/open"), withACL(create("/open/a", ""), private)},
			ops:   ops{limits("/open/a")}, want: errDenied,
		},
	})
}

func TestQuotaRequestsAcceptNoOtherPermission(t *testing.T) {
	notAdmin := []tiers.ACL{{Perms: tiers.PermAll &^ tiers.PermAdmin, Who: tiers.Anyone}}
	given := ops{
		withACL(create("/app", ""), notAdmin), withACL(create("/app/a", ""), notAdmin),
		withACL(create("/outer", ""), notAdmin), create("/outer/own", ""),
		create(QuotaRoot+"/outer"+LimitsName, ""),
	}
	for _, path := range []string{
		"/app", "/app" + LimitsName, "/app" + StatsName, "/outer/own" + LimitsName,
	} {
		checkDecisions(t, map[string]decision{
			path: {given: given, ops: ops{create(QuotaRoot+path, "")}, want: errDenied},
		})
	}
}

// The limit is part of the replicated state machine, so members must agree on its exact value.
func TestSearchForOwnDescendantVisitsTenThousandZnodes(t *testing.T) {
	s := newState()
	s.add(withACL(create("/locked/dir", ""), readOnly), create("/locked/dir/open", ""))
	for i := range 10_000 - 2 {
		s.add(withACL(create(fmt.Sprint("/locked/dir/", i), ""), readOnly))
	}
	dir := ops{create(QuotaRoot+"/locked", "")}
	decision{ops: dir}.check(t, "10,000 descendants", s)
	s.add(withACL(create("/locked/last", ""), readOnly))
	decision{ops: dir, want: errDenied}.check(t, "10,001 descendants", s)
}
