//go:build foreign && linux

package releases

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// This file is the content of the next release's fixture. Extend it with each new stored feature.

const (
	decades = 30 * 365 * 24 * time.Hour
	century = "876000h"
)

var (
	joe = zktest.ACL(31, "digest", "joe:oesAybBun9icKJjQSTRN8OBueSc=")
	ann = zktest.ACL(1, "digest", "ann:tjXtmSWhUMzc4nU34/Pm2jgD65s=")
)

func persistent(path, data string, acl ...jute.ACL) jute.NodeOp {
	return zktest.Create(path, data, zktest.Persistent, acl...)
}

func ephemeral(path, data string, acl ...jute.ACL) jute.NodeOp {
	return zktest.Create(path, data, zktest.Ephemeral, acl...)
}

func sequential(path string) jute.NodeOp { return zktest.Create(path, "", zktest.Sequential) }

// writeEarlyZnodes writes the znodes that the snapshot has.
func (r *recorder) writeEarlyZnodes() {
	c := r.main
	for path := range strings.FieldsSeq(`/app /app/empty /app/deleted /app/many /seq /acl /acl/changed
		/config /locks /locks/a /services/api /services/gone /zookeeper/quota/app`) {
		c.Must(persistent(path, ""))
	}
	for i := range 200 {
		path := fmt.Sprintf("/app/many/n%03d", i)
		if c.Must(persistent(path, fmt.Sprint(i))); i%3 == 0 {
			c.Must(zktest.Delete(path))
		}
	}
	c.Must(slices.Repeat([]jute.NodeOp{sequential("/seq/task-")}, 7)...)
	lock := zktest.Create("/locks/a/lock-", "holder", zktest.Ephemeral|zktest.Sequential)
	sequentialTTL := zktest.CreateTTL("/app/ttl-", decades)
	sequentialTTL.Flags = 6
	c.Must(
		zktest.Delete("/seq/task-0000000006"), zktest.Delete("/app/deleted"), zktest.Delete("/services/gone"),
		zktest.WithNullData(persistent("/app/null", "")), persistent("/app/größe-名前", "größe"),
		persistent("/app/bytes", strings.Repeat("\x00\x7f\x80\xff", 1024)), zktest.Set("/app/empty", "v0"),
		zktest.CreateContainer("/container"), persistent("/container/kid", ""),
		zktest.CreateTTL("/ttl", decades), sequentialTTL,

		persistent("/acl/joe", "private", joe),
		persistent("/acl/two", "", ann, joe, zktest.ACL(1, "ip", "127.0.0.0/8")),
		persistent("/acl/auth", "", zktest.ACL(31, "auth", "")),
		persistent("/acl/sasl", "", zktest.ACL(31, "sasl", "bob"), joe),
		persistent("/acl/x509", "", zktest.ACL(31, "x509", "CN=alice,O=Example,C=DE")),
		persistent("/acl/nobody", "", zktest.ACL(0, "digest", ann.ID)),
		zktest.SetACL("/acl/changed", zktest.ACL(1, "world", "anyone"), joe),

		persistent("/zookeeper/quota/app/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=100000;countHardLimit=1000"),
		persistent("/zookeeper/quota/app/zookeeper_stats", "count=0,bytes=0"),
		persistent("/config/app", "timeout=3"), persistent("/config/secret", "s", joe),
		lock, ephemeral("/mine", "ephemeral", joe), ephemeral("/services/api/host1:9090", "http/json"),
		persistent("/services/static", "always"), zktest.Set("/services/static", "always there"),
		sequential("/services/seq-"),
	)
	r.until("/services/api reaches the second member", func() bool { return r.other.Exists("/services/api") })
	r.other.Must(lock, ephemeral("/services/api/host2:9090", "grpc"))
}

// writeLateZnodes writes the znodes that only the log has.
func (r *recorder) writeLateZnodes() {
	r.main.Must(
		persistent("/tail", "t"), zktest.WithNullData(persistent("/tail/null", "")),
		persistent("/tail/acl", "a", joe, zktest.ACL(1, "ip", "10.0.0.0/8")), zktest.SetACL("/tail/acl", joe),
		zktest.CreateContainer("/tail/container"), persistent("/tail/container/kid", ""),
		zktest.CreateTTL("/tail/ttl", decades), ephemeral("/tail/eph", ""), sequential("/tail/seq-"),
		zktest.Set("/app/bytes", "set after the snapshot"), zktest.Delete("/app/many/n199"),
		zktest.Set("/config/app", "timeout=4"), ephemeral("/services/late", "l"),
	)
	r.main.MustCall(jute.OpMulti, jute.AppendMulti(nil, []jute.NodeOp{
		persistent("/tail/multi", "m"), {Op: jute.OpCheck, Path: "/app"},
	}))
	r.other.Must(ephemeral("/tail/other", ""))
}

// useFeatures uses each stored feature under names that contain part.
func (r *recorder) useFeatures(part string) {
	r.main.Must(persistent("/jobs-"+part, ""), persistent("/jobs-"+part+"/hidden", "hidden by a route"),
		persistent("/moved-"+part, ""), persistent("/moved-"+part+"/kept", "moved to an eventual route"))
	r.run("routes set /kept-%s=strong,history=3 /flags-%[1]s=readonly,max-staleness=30s --yes", part)
	r.useHistory(part)
	r.useServices(part)

	r.main.Must(persistent("/config/"+part+"/pool", "{min: 1, max: 10}"))
	r.run("config rule set /config/%s/pool --format yaml --check value.min<=value.max --message inverted --schema %s",
		part, r.write("schema.json", `{"type": "object", "properties": {"max": {"maximum": 100}}}`))
	r.ask("config rule get /config/%s/pool -o json", part)

	r.run("limit --tag slow-%s --path /app --op read --rate 5", part)
	r.run("limit --client 192.0.2.%d/25 --sessions 50 --watches 1000 --for %s", 128*slices.Index(parts, part), century)
	r.run("limit --identity digest:%s --bytes 1MiB --concurrent 10", part)

	r.run("set /owned-%s private --login joe.login", part)
	r.run("acl set /owned-%s auth::cdrwa ip:192.0.2.0/24:r --login joe.login", part)
	r.ask("acl get /owned-%s --login joe.login -o json", part)

	r.useDerivedACLs(part)
	r.useAutoCreate(part)
	r.useACLInheritance(part)
	r.useReleases(part)
	r.useSubtreeRestore(part)
	r.useGrantedContainer(part)
	r.useReplacedTTLs(part)
	r.useExpiringValue(part)
	r.useHTTPLock(part)
	r.useCuratorRequests(part)

	r.run("routes set /jobs-%s=eventual --yes --hide", part)
	r.run("routes set /moved-%s=eventual --yes --move", part)
	r.run("set /jobs-%s/shown eventual", part)
	r.useAllowLocks(part)
	r.useMovesToStrongRoutes(part)
	r.useEndedSession(part)
}

// useHistory writes versions by command and by client, across a deletion, with an ACL, beyond the
// route's limit, and in chunks.
func (r *recorder) useHistory(part string) {
	dir := "/config/" + part
	for i := range 3 {
		r.run("config set %s/doc %s-%d -m größer-%[3]d", dir, strings.Repeat("text", 80), i)
	}
	r.main.Must(zktest.Set(dir+"/doc", "\x00\xff"), zktest.Delete(dir+"/doc"),
		persistent(dir+"/gone", "deleted"), zktest.Delete(dir+"/gone"),
		persistent("/config/secret-"+part, "first", joe), zktest.Set("/config/secret-"+part, "second"))
	r.run("config rollback %s/doc 1 -m back", dir)
	for i := range 6 {
		r.run("set /kept-%s/value %d", part, i)
	}
	for edition := range 2 {
		var large strings.Builder // 5 MB that compress well
		for i := range 5200 {
			fmt.Fprintf(&large, "%06d %s\n", i, strings.Repeat(checksum(fmt.Sprint(i%16)), 12))
		}
		cmd := r.command(r.t.Context(), "set", dir+"/large", "-")
		cmd.Stdin = strings.NewReader(fmt.Sprint(large.String(), part, edition))
		if out, err := cmd.CombinedOutput(); err != nil {
			r.t.Fatalf("strata set %s/large: %v\n%s", dir, err, out)
		}
	}

	for _, name := range []string{"doc", "gone", "large", "limit", "banner"} {
		r.ask("config log %s/%s -o json", dir, name)
	}
	for version := range 4 {
		r.ask("config get %s/doc --version %d", dir, version)
	}
	r.ask("config log /kept-%s/value -o json", part)
	r.ask("config get %s/gone --version 0", dir)
	r.ask("config get %s/large --version 0", dir)
	r.ask("get %s/large", dir)
	r.ask("config get /config/secret-%s --version 0 --login joe.login", part)
}

// useReleases leaves configuration releases applied, rolled back by command, rolled back
// automatically, and paused.
func (r *recorder) useReleases(part string) {
	dir := "/config/" + part
	for _, name := range []string{"limit", "banner", "oops", "staged", "paused"} {
		r.run("set %s/%s before", dir, name)
	}
	apply := func(name, changes, flags string) {
		text := fmt.Sprintf("name: %s-%s\nmessage: why %[2]s\n%s\n", part, name, strings.ReplaceAll(changes, "DIR", dir))
		r.run("config release apply %s %s", r.write("release.yaml", text), flags)
		r.ask("config release status %s-%s -o json", part, name)
	}
	apply("sale", "values: {DIR/limit: after, DIR/new: {enabled: true}}\ndelete: [DIR/banner]", "")
	apply("oops", "values: {DIR/oops: after}", "")
	r.run("config release rollback %s-oops", part)

	file := "canary." + part
	canary := r.start("web-1", []string{"config", "sync", dir + "/staged=" + r.path(file)}, "STRATA_HOST=web-1")
	r.until("the canary has its file", func() bool { return r.read(file) == "before" })
	apply("staged", "values: {DIR/staged: after}",
		"--stage web-1 --stage zone=b --stage 50% --while errors<0.01 --watch-service /services/api --detach --for "+century)
	status := func() string { return r.run("config release status %s-staged -o json", part) }
	r.until("the canary has the staged value", func() bool { return r.read(file) == "after" })
	time.Sleep(2 * time.Second) // The release must have observed its canary.
	_, err := canary.Stop(syscall.SIGTERM, waitTimeout)
	check(r.t, err)
	polltest.Until(r.t, "the release is rolled back without its canary", time.Second, 2*waitTimeout,
		func() bool { return strings.Contains(status(), `"back"`) })

	apply("paused", "values: {DIR/paused: after}", "--stage web-2 --for 3s --detach")
	r.run("config release pause %s-paused", part)
}

func (r *recorder) useServices(part string) {
	service := "/services/shop-" + part
	r.main.Must(zktest.CreateContainer(service), zktest.CreateTTL(service+"-ttl", decades),
		persistent(service+"-acl", "private", joe))
	for i := 1; i <= 2; i++ {
		r.main.Must(ephemeral(fmt.Sprint(service, "/i", i), fmt.Sprintf(
			`{"addr": "192.0.2.%d:80", "id": "i%[1]d", "meta": {"zone": "b", "weight": "0.5"}, "ports": {"admin": 81}}`, i)))
	}
	r.run("services drain shop-%s i2 --why maintenance", part)
	r.run("services drain shop-%s i9 --force --why unregistered", part)
	r.run("services policy primary-%s fail-closed", part)
	r.ask("services shop-%s -o json", part)
	r.ask("services drains shop-%s -o json", part)
	r.ask("services policy primary-%s -o json", part)
}
