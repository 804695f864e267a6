package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestPlanChangesRequirePermissionOnEachAffectedRollout(t *testing.T) {
	write := func(records ...string) tiers.Op { return set(planPath, plan(records...)) }
	paused := func(record string) string { return strings.Replace(record, "{", `{"paused":true,`, 1) }
	fresh := recordOf("new", "/open/b")
	checkDecisions(t, map[string]decision{
		"add":           {ops: ops{create(rolloutsPath+"/new", fresh), write(theirs, mine, fresh)}},
		"modify own":    {ops: ops{write(theirs, paused(mine))}},
		"modify theirs": {ops: ops{write(paused(theirs), mine)}, want: errDenied},
		"add theirs": {
			given: ops{create(planPath, plan(mine))}, ops: ops{write(mine, theirs)}, want: errDenied,
		},
		"remove all": {ops: ops{set(planPath, "{}")}, want: errDenied},
		"second write": {
			ops: ops{write(theirs), write(theirs, paused(mine))}, want: errDenied, at: 1,
		},
		"create again": {
			ops: ops{withVersion(create(planPath, plan(theirs)), -1)}, want: tiers.ErrNodeExists,
		},
		"stale version": {ops: ops{withVersion(write(theirs), 1)}, want: tiers.ErrBadVersion},
		"invalid JSON": {
			given: ops{create(planPath, plan(mine))}, ops: ops{set(planPath, "{")}, want: errDenied,
		},
		"unchanged with another update": {
			ops: ops{write(theirs, mine), set("/open/a", "")}, want: errDenied,
		},
		"unchanged with a new rollout": {
			ops: ops{write(theirs, mine), create(rolloutsPath+"/new", fresh)}, want: errDenied,
		},
		"malformed entry": {
			ops: ops{write(theirs, strings.Replace(mine, "{", `{"undid":1,`, 1))}, want: errDenied,
		},
		"drop a malformed entry": {
			given: ops{create(planPath, plan(mine, strings.Replace(theirs, "{", `{"undid":1,`, 1)))},
			ops:   ops{write(mine)},
		},
	})
}

func TestRolloutRequiresPermissionOnAllItsValues(t *testing.T) {
	const staged = stagedPath + "/new"
	begin := create(rolloutsPath+"/new", recordOf("new", "/open/a", "-/open/b"))
	dir, reports := create(staged, ""), create(reportsPath+"/new", "")
	checkDecisions(t, map[string]decision{
		"begin": {
			ops: ops{begin, dir, reports, withACL(create(staged+"/%2Fopen%2Fa", ""), private)},
		},
		"second rollout": {
			ops: ops{begin, create(rolloutsPath+"/b", recordOf("b", "/team"))}, want: errDenied, at: 1,
		},
		"private first value": {
			ops: ops{create(begin.Path, recordOf("new", "/team", "/open/a"))}, want: errDenied,
		},
		"private deleted value": {
			given: ops{withACL(create("/open/b", ""), private)}, ops: ops{begin}, want: errDenied,
		},
		"malformed record": {
			ops:  ops{create(begin.Path, strings.Replace(string(begin.Data), "{", `{"undid":1,`, 1))},
			want: errDenied,
		},
		"private directory": {ops: ops{begin, withACL(dir, private)}, want: errDenied, at: 1},
		"private reports":   {ops: ops{begin, withACL(reports, private)}, want: errDenied, at: 1},
		"value for a deletion": {
			ops: ops{begin, dir, create(staged+"/%2Fopen%2Fb", "")}, want: errDenied, at: 2,
		},
		"update of a new value": {
			ops:  ops{begin, dir, create(staged+"/%2Fopen%2Fa", ""), set(staged+"/%2Fopen%2Fa", "x")},
			want: errDenied, at: 3,
		},
		"late directory": {given: ops{begin}, ops: ops{dir}, want: errDenied},
		"late directory with a repeated begin": {
			given: ops{begin}, ops: ops{dir, begin}, want: errDenied,
		},
		"directory without a rollout": {ops: ops{dir}, want: errDenied},
		"delete own values": {
			ops: ops{remove(stagedPath + "/mine/%2Fopen%2Fa"), remove(stagedPath + "/mine")},
		},
		"delete their values": {ops: ops{remove(stagedPath + "/theirs/%2Fteam")}, want: errDenied},
		"update after the release": {
			given: ops{create(releasesPath+"/mine", mine)}, ops: ops{set(rolloutsPath+"/mine", mine)},
		},
		"add a path": {
			ops: ops{set(rolloutsPath+"/mine", recordOf("mine", "/open/a", "/team"))}, want: errDenied,
		},
		"turn into a deletion": {
			ops: ops{set(rolloutsPath+"/mine", recordOf("mine", "-/open/a"))}, want: errDenied,
		},
	})
}

func TestReleaseRecordRequiresWritesOfItsTransaction(t *testing.T) {
	release := func(name string, paths ...string) tiers.Op {
		return create(releasesPath+"/"+name, recordOf(name, paths...))
	}
	undo := create(releasesPath+"/new",
		strings.Replace(recordOf("new", "/open/a"), "{", `{"undid":"old",`, 1))
	write, settings := set("/open/a", ""), create(servicesPath+"/%2Fopen", "")
	checkDecisions(t, map[string]decision{
		"all kinds of writes": {ops: ops{
			release("new", "/open/a", "-/open/b", "/open/c"), write, remove("/open/b"), create("/open/c", ""),
		}},
		"second value is not written": {
			ops: ops{release("new", "/open/a", "/open/b"), write}, want: errDenied,
		},
		"value is only checked": {
			ops: ops{release("new", "/open/a"), {Kind: tiers.OpCheck, Path: "/open/a"}}, want: errDenied,
		},
		"control-plane value": {ops: ops{release("new", settings.Path), settings}, want: errDenied},
		"no values":           {ops: ops{release("new"), write}, want: errDenied},
		"other name":          {ops: ops{create(releasesPath+"/new", mine), write}, want: errDenied},
		"private record": {
			ops: ops{withACL(release("new", "/open/a"), private), write}, want: errDenied,
		},
		"two records": {
			ops: ops{release("a", "/open/a"), release("b", "/open/a"), write}, want: errDenied, at: 1,
		},
		"overwrite": {
			given: ops{release("old", "/team")},
			ops:   ops{withACL(set(releasesPath+"/old", recordOf("old", "/open/a")), tiers.OpenACL), write},
			want:  errDenied,
		},
		"promote own rollout": {ops: ops{release("mine", "/open/a"), write}},
		"undo in part":        {given: ops{release("old", "/open/a", "/open/b")}, ops: ops{undo, write}},
		"undo with a private value": {
			given: ops{release("old", "/open/a", "/team")}, ops: ops{undo, write}, want: errDenied,
		},
		"undo a creation": { // the deletion needs no permission on the value itself
			given: ops{release("old", "/open/a", "/open/b"), withACL(create("/open/b", ""), private)},
			ops:   ops{undo, write, remove("/open/b")},
		},
	})
}

func TestOnlyOldestRecordsMayBeDeleted(t *testing.T) {
	for dir, retained := range map[string]int{releasesPath: 1000, rolloutsPath: 200} {
		s := newState()
		s.children[dir] = nil
		path := func(i int) string { return fmt.Sprint(dir, "/", i) }
		check := func(name string, want error, op tiers.Op) {
			t.Helper()
			decision{ops: ops{op}, want: want}.check(t, name+" in "+dir, s)
		}
		for i := range retained {
			s.add(create(path(i), ""))
			s.setCtime(path(i), 10)
		}
		check("delete within the limit", errDenied, remove(path(0)))
		s.add(create(path(retained), ""))
		s.setCtime(path(retained), 10)
		check("delete the oldest", nil, remove(path(0)))
		check("update the oldest", errDenied, set(path(0), ""))
		check("delete the second", errDenied, remove(path(1)))
		check("delete a missing record", tiers.ErrNoNode, remove(dir+"/missing"))

		s.setCtime(path(7), 9) // a restore does not keep the order of zxids
		check("delete the earliest", nil, remove(path(7)))
		check("delete the lowest zxid", errDenied, remove(path(0)))
		if dir == rolloutsPath {
			s.add(create(planPath, plan(recordOf("7", "/open/a"))))
			check("delete an old rollout in progress", errDenied, remove(path(7)))
		}
	}
}

func TestNewRecordIsNeverOlderThanItsSiblings(t *testing.T) {
	s := newState()
	for dir, want := range map[string]int64{releasesPath: 20, rolloutsPath: 20, servicesPath: 10} {
		s.add(create(dir+"/a", ""), create(dir+"/b", ""))
		s.setCtime(dir+"/a", 20)
		for now, want := range map[int64]int64{10: want, 30: 30} {
			if got := CreationTime(s, dir, now); got != want {
				t.Errorf("CreationTime in %s at %d = %d, want %d", dir, now, got, want)
			}
		}
	}
}

var (
	web, db     = tiers.Identity{Scheme: "x509", ID: "CN=web"}, tiers.Identity{Scheme: "x509", ID: "CN=db"}
	here, there = tiers.Identity{Scheme: "ip", ID: "10.0.0.1"}, tiers.Identity{Scheme: "ip", ID: "10.0.0.2"}
)

// reportOf returns a list with the report that the given sender creates.
func reportOf(path, data string, sender ...tiers.Identity) ops {
	return RecordSender(&tiers.Txn{Caller: sender, Ops: ops{create(path, data)}})
}

func TestReportBelongsToItsSender(t *testing.T) {
	const host, maxBytes = reportsPath + "/mine/host", 64 << 10
	update, mark := ops{set(host, strings.Repeat("x", maxBytes))}, ops{create(host+",1", "")}
	byWeb, byAddress := reportOf(host, "", web, here), reportOf(host, "", here)
	checkDecisions(t, map[string]decision{
		"update by subject":  {given: byWeb, caller: ids{web, there}, ops: update},
		"update by address":  {given: byAddress, caller: ids{here}, ops: update},
		"update by a member": {given: reportOf(host, ""), ops: update},
		"update by other subject": {
			given: byWeb, caller: ids{db, here}, ops: update, want: errDenied,
		},
		"update without subject": {given: byWeb, caller: ids{here}, ops: update, want: errDenied},
		"update by other address": {
			given: byAddress, caller: ids{there}, ops: update, want: errDenied,
		},
		"update of a member's": {
			given: reportOf(host, ""), caller: ids{here}, ops: update, want: errDenied,
		},
		"update by second subject": {
			given: byWeb, caller: ids{db, web}, ops: update, want: errDenied,
		},
		"update by second address": {
			given: byAddress, caller: ids{there, here}, ops: update, want: errDenied,
		},
		"update of a missing one": {ops: update, want: tiers.ErrNoNode},
		"delete with the ACL": {
			given: reportOf(host, ""), ops: ops{withACL(remove(host), tiers.OpenACL)}, want: errDenied,
		},
		"create as anyone":  {caller: ids{tiers.Anyone}, ops: ops{create(host, "")}, want: errDenied},
		"create as another": {caller: ids{db}, ops: reportOf(host, "", web), want: errDenied},
		"create and update": {
			caller: ids{web}, ops: ops{create(host, ""), set(host, "")}, want: errDenied, at: 1,
		},
		"update twice": {
			given: byWeb, caller: ids{web}, ops: slices.Concat(update, update), want: errDenied, at: 1,
		},
		"claim and mark":       {caller: ids{web}, ops: ops{create(host, ""), mark[0]}},
		"mark by a member":     {given: byWeb, ops: mark},
		"mark without subject": {given: byWeb, caller: ids{here}, ops: mark, want: errDenied},
		"mark without claim":   {caller: ids{web}, ops: mark, want: tiers.ErrUnavailable},
		"mark under a claim without heartbeats": {
			given: reportOf(host, "{}", web), caller: ids{db}, ops: mark, want: errDenied,
		},
		"mark under a malformed claim": {
			given: reportOf(host, "{"), caller: ids{db}, ops: mark, want: errDenied,
		},
	})
}

func TestReportRequiresReadPermission(t *testing.T) {
	const host = reportsPath + "/new/host"
	rollout := func(paths ...string) ops {
		return ops{create(rolloutsPath+"/new", recordOf("new", paths...)), create(reportsPath+"/new", "")}
	}
	staged := func(path string, acl []tiers.ACL) ops {
		name := strings.ReplaceAll(path, "/", "%2F")
		return append(rollout(path), withACL(create(stagedPath+"/new/"+name, ""), acl))
	}
	report := func(data string) ops { return ops{create(host, data)} }
	mixed := rollout("/team", "/locked")
	using := func(data string) ops { return slices.Concat(mixed, reportOf(host, data, web)) }
	decisions := map[string]decision{
		"one readable value":    {given: mixed, ops: report(`{"uses":[1]}`)},
		"no readable value":     {given: rollout("/team"), ops: report(""), want: errDenied},
		"no rollout":            {given: mixed[1:], ops: report(""), want: errDenied},
		"readable ancestor":     {given: rollout("/locked/new"), ops: report("")},
		"readable staged value": {given: staged("/team/new", readOnly), ops: report("")},
		"private staged value": {
			given: staged("/team/new", private), ops: report(""), want: errDenied,
		},
		"missing staged value":   {given: rollout("/team/new"), ops: report(""), want: errDenied},
		"creation below level 5": {given: staged("/team/new", private), level: 4, ops: report("")},
		"update below level 5": {
			given: rollout("/team"), level: 4, ops: report(""), want: errDenied,
		},
		"private current value": {
			given: staged("/team", readOnly), ops: report(""), want: errDenied,
		},
		"uses a private value": {given: mixed, ops: report(`{"uses":[1,0]}`), want: errDenied},
		"uses unknown values":  {given: mixed, ops: report(`{"uses":[-1,2]}`)},
		"keeps using a value":  {given: using(`{"uses":[0]}`), ops: ops{set(host, `{"uses":[0]}`)}},
		"uses another value": {
			given: using(`{"uses":[1]}`), ops: ops{set(host, `{"uses":[0]}`)}, want: errDenied,
		},
		"uses a value of no rollout": {
			given: reportOf(host, "", web), ops: ops{set(host, `{"uses":[0]}`)}, want: errDenied,
		},
		"second rollout": {
			given: mixed, ops: ops{create(host, ""), create(reportsPath+"/theirs/host", "")},
			want: errDenied, at: 1,
		},
	}
	for name, d := range decisions {
		d.caller = ids{web}
		decisions[name] = d
	}
	checkDecisions(t, decisions)
}

func TestRecordSenderChangesOnlyCopiesOfNewReports(t *testing.T) {
	txn := &tiers.Txn{Caller: ids{alice, web, {Scheme: "ip", ID: "fe80::1%eth0"}}, Ops: ops{
		create(reportsPath+"/mine/host", ""), create(reportsPath+"/new", ""), create("/open/a/b", ""),
	}}
	want := append(slices.Clone(tiers.OpenACL), tiers.ACL{Perms: tiers.PermWrite, Who: web},
		tiers.ACL{Perms: tiers.PermWrite, Who: tiers.Identity{Scheme: "ip", ID: "fe80::1"}})
	for i, op := range RecordSender(txn) {
		if !slices.Equal(op.ACL, want) {
			t.Errorf("ACL of %s = %v, want %v", op.Path, op.ACL, want)
		}
		want = tiers.OpenACL // for all other ops
		if !slices.Equal(txn.Ops[i].ACL, tiers.OpenACL) {
			t.Errorf("caller's ACL for %s = %v, want it unchanged", op.Path, txn.Ops[i].ACL)
		}
	}
}
