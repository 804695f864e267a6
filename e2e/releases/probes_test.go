//go:build foreign && linux

package releases

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// The probes run in order, and some depend on earlier ones. SESSION stands for a session ID.
var (
	// commonRoutes exist on members and agents.
	commonRoutes = []string{
		"GET /", "GET /healthz", "GET /readyz", "GET /readyz?for=discovery", "GET /readyz?for=quorum",
		"GET /readyz?for=reads", "GET /metrics", "GET /v1/access", "GET /v1/status", "GET /v1/debug",
		"GET /debug/pprof/", "GET /debug/pprof/heap", "GET /v1/traffic?last=1h", "GET /v1/limits",
		"GET /v1/limits/trial?tag=probe&rate=1&during=1s", "GET /commands",
		"GET /v1/tree?path=/config/late", "GET /v1/tree/find?below=/config&like=doc",
		"GET /v1/tree/value?path=/config/late/doc", "GET /v1/locks", "GET /v1/shards",
		"GET /v1/tree?path=/", "GET /v1/tree?path=/config/late/doc&head=true",
		"GET /v1/config/log?path=/config/late/doc",
		"GET /v1/config/value?path=/config/late/doc&index=0&wait=1s",
		"GET /v1/config/value?path=/config/late/doc&version=1",
		"GET /v1/config/diff?path=/config/late/doc&from=0&to=1",
		"PUT /v1/config/value?path=/config/probe&message=why",
		"PUT /v1/config/rollback?path=/config/late/doc&version=0",
		"DELETE /v1/tree?path=/config/probe&version=0",
		"GET /v1/config/releases", "GET /v1/config/releases/late-sale", "GET /v1/config/openapi.yaml",
		"PUT /v1/services/probe/i1", "GET /v1/services", "GET /v1/services?counts=true",
		"PUT /v1/services/probe/i1/drain?why=test", "GET /v1/services/probe", "GET /v1/services/probe/i1",
		"DELETE /v1/services/probe/i1/drain", "GET /v1/http_sd?service=probe",
		"DELETE /v1/services/probe/i1", "GET /v1/openapi.yaml", "GET /v1/security",
		"GET /v1/services/shop-late?meta=zone=b", "GET /v1/services/shop-late/-/settings",
		"OPTIONS /healthz", "OPTIONS /readyz", "GET /v1/shards?health=true",
		"GET /v1/config/values?path=/config/late&index=0&wait=1s",
		"GET /v1/locks/openapi.yaml", "GET /v1/locks/holder?path=/locks/http-late",
		"PUT /v1/config/value?path=/hosts/probe&ttl=1h",
		"GET /v1/services?below=/services", "GET /v1/http_sd?below=/services",
		"GET /v1/shards?below=/locks", "GET /v1/tree/find?below=/config/late&values=true",
		"PUT /v1/services/probe/-/policy?policy=fail-closed",
	}
	memberRoutes = []string{
		"GET /v1/disk", "GET /v1/backup", "GET /v1/backup?stale=true", "GET /v1/routes", "GET /v1/members",
		"POST /v1/routes?set=/app=eventual&hide=true&dry=true",
		"GET /v1/outcome?session=SESSION&xid=2", "POST /v1/outcome?session=SESSION&xid=2",
		"POST /v1/upgrade", "PUT /v1/config/releases/early-sale/rollback",
		"PUT /v1/limits?tag=probe&rate=100&for=1h", "DELETE /v1/limits?tag=probe",
		"GET /v1/verify", "POST /v1/backup/stored",
		"POST /v1/routes?set=/services/api=strong&move=true&dry=true",
		"POST /v1/routes?set=/config/late=eventual&move=true&dry=true",
		"GET /v1/sessions", "GET /v1/restore", "GET /v1/traffic/cluster?last=1h", "GET /v1/limits/cluster",
		"GET /v1/limits/cluster/trial?tag=probe&rate=1&during=1s", "GET /v1/upgrade",
	}
	// adminServerCommands are the routes below /commands.
	adminServerCommands = []string{
		"configuration", "connections", "dirs", "dump", "environment", "get_trace_mask", "hash",
		"initial_configuration", "is_read_only", "last_snapshot", "leader", "mntr", "monitor",
		"observers", "ruok", "server_stats", "snapshot", "stats", "system_properties", "voting_view",
		"watch_summary", "watches", "watches_by_path", "zabstate",
	}
	commandProbes = []string{
		"status", "status --debug", "members", "routes", "top --last 1h --rows 50",
		"outcome --session SESSION --xid 2", "limit --tag probe --rate 9 --for 1h", "limit list",
		"limit --tag probe --rate 9 --dry-run --during 1s", "limit rm --tag probe",
		"set /config/probe 1", "get /config/probe", "get /binary", "stat /tail/eph", "ls /config",
		"config set /config/probe 2 -m why", "config get /config/probe",
		"config get /config/late/doc --version 3", "config log /config/late/doc",
		"config show /config/late/doc 1", "config diff /config/late/doc 0 1",
		"config rollback /config/probe 0", "config rule set /config/app --check false --keep",
		"config rule get /config/late/pool", "config rule ls", "rm /config/probe",
		"config release apply probe.yaml --dry-run", "config release apply probe.yaml",
		"config release log", "config release status late-sale", "config release status late-oops",
		"config release status late-staged", "config release rollback probe",
		"services", "services shop-late",
		"config release resume late-paused", "config release pause late-paused",
		"services drains shop-late", "services policy primary-late", "acl get /config/app",
		"locks", "shards", "routes set /app=eventual --move --dry-run",
		"verify", "ls -r /config/late", "acl get -r /config/late",
		"acl grant ip:192.0.2.1:r /config/granted", "acl revoke ip:192.0.2.1 /config/granted",
		"acl inherit", "routes set /services/api=strong --move --dry-run",
		"backup verify backup.strata", "token " + tokenDir,
		"sessions", "sessions SESSION", "rm -r /undone-late --dry-run", "rm -r /undone-early",
		"restore backup.strata --path /undone-early --dry-run",
		"restore backup.strata --path /undone-early",
		"routes set /config/late=eventual --move --dry-run", "upgrade",
		"services --below /services", "shards --below /locks",
	}
	// streamProbes are commands that run until they are stopped.
	streamProbes = []string{"watch -r /config/app", "services shop-late -w", "traffic --tag probe"}
)

// tokenDir is the directory of an agent that has a local admin token.
const tokenDir = "token-agent"

const instanceJSON = `{"address": "192.0.2.1:80", "ttl": "30s", "zone": "b", "version": "1.2",
	"weight": 0.5, "ports": {"admin": 81}, "metadata": {"team": "x"}, "load": 0.7}`

// failingService is a configuration file whose only entry fails its check.
const failingService = `services: [{name: failing, address: "192.0.2.5:80", check-command: "false"}]`

// Running servers must still expose the routes, JSON fields and metrics that surface.txt lists.
func TestServersKeepReleasedSurface(t *testing.T) {
	t.Parallel()
	got := surface{}
	(&prober{workspace: newWorkspace(t, latest), got: got}).probeCluster()
	for _, line := range got.missing(t, false) {
		t.Errorf("missing from the surface of %s: %s", latest.version, line)
	}
}

// prober collects the surface of a running cluster. It only logs a probe that fails, because the
// comparison with surface.txt reports the missing lines.
type prober struct {
	*workspace
	got     surface
	session int64 // replaces SESSION
}

func (p *prober) probeCluster() {
	members := p.startCluster("--dns-listen", "127.0.0.1:0", "--four-letter-words", "*",
		"--memory-limit", "2GiB") // some fields and metrics exist only under a limit
	agent := p.awaitReady(p.startServer("agent",
		"agent", "--dns-listen", "127.0.0.1:0", "--sync", "/config/app="+p.path("app"),
		"--config", p.write("failing.yaml", failingService)))
	tokenAgent := p.awaitReady(p.startServer(tokenDir,
		"agent", "--dir", tokenDir, "--trust-loopback=false"))
	servers := slices.Concat(members, []*launch.Server{agent, tokenAgent})
	leader, follower := p.findLeader(members)
	p.target = leader
	for _, stored := range p.want.Sessions {
		zktest.Open(p.t, leader.ZK, stored.credentials())
	}
	streams := map[string]*launch.Server{}
	for _, line := range streamProbes {
		streams[line] = p.start(line, strings.Fields(line+" -o json"))
	}
	p.generateTraffic(agent)
	c := p.generateTraffic(leader)
	p.session = c.Session().ID
	c.Must(zktest.Create("/binary", "\xff", zktest.Persistent))
	for line, stream := range streams {
		p.until("strata "+line+" prints", func() bool {
			c.Must(zktest.Get("/config/app"))
			return stream.Stdout.String() != ""
		})
	}
	p.got.add("route member GET /v1/traffic/requests") // the source of "strata traffic"
	for _, s := range []*launch.Server{leader, agent} {
		p.until(s.String()+" reports its traffic", func() bool {
			return strings.Contains(p.get(s, "/metrics"), "\nstrata_traffic_path_requests_per_second{")
		})
		p.awaitLimits(s)
	}
	p.until("the leader has measured its round trips", func() bool {
		return strings.Contains(p.get(leader, "/v1/status"), `"quorum_round_trip_ms"`)
	})
	p.until("the leader has verified its checksum", func() bool {
		return strings.Contains(p.get(leader, "/metrics"), "\nstrata_checksum_verified_index")
	})
	p.until("the leader exports the metrics of the stopped shard group", func() bool {
		return strings.Contains(p.get(leader, "/metrics"), "\nstrata_shard_shards{")
	})
	p.until("the agent reports its failing service", func() bool {
		return strings.Contains(p.get(agent, "/v1/status"), `"failing_registrations"`)
	})

	routes := slices.Concat(commonRoutes, memberRoutes)
	for _, name := range adminServerCommands {
		routes = append(routes, "GET /commands/"+name)
	}
	p.probeServer("member", leader, routes)
	p.probeServer("agent", agent, commonRoutes)
	p.probeHTTPLock("member", leader)
	p.probeHTTPLock("agent", agent)

	p.write("probe.yaml", "name: probe\nmessage: why\nvalues: {/config/probe: 5}\n")
	for _, line := range commandProbes {
		r := p.try(p.expand(line) + " -o json")
		if r.stdout == "" {
			p.t.Logf("strata %s printed nothing: %v", line, r.err)
		}
		p.addFields("json strata "+line+":", r.stdout)
	}
	for line, stream := range streams {
		_, err := stream.Stop(syscall.SIGTERM, waitTimeout)
		check(p.t, err)
		p.addFields("json strata "+line+":", stream.Stdout.String())
	}

	p.probeShardLimits(leader)
	p.probeRolloutRoutes(leader, agent)
	p.probeDiscard()
	p.probeSubtreeRestore(leader)
	p.probeSessionEnd(leader)
	p.probePreviousVoter()
	p.probeUnfinishedReload(leader)

	// These requests come last, because they dismantle the cluster.
	name := follower.String()
	p.probeRoute("member", leader, "POST /v1/restore?wait=none", "restore", p.read("backup.strata"))
	p.probeRoute("member", leader, "POST /v1/members/NAME?change=demote", "members", "", "NAME", name)
	p.probeRoute("member", follower, "POST /v1/prepare-stop", "prepare-stop", "")
	p.probeRoute("member", follower, "POST /v1/leave", "leave "+name, "")
	for _, s := range servers {
		s.Kill()
	}
}

// probeHTTPLock adds the routes that acquire, show, renew and release a lock. The holder's value is
// not UTF-8, unlike that of the stored locks.
func (p *prober) probeHTTPLock(role string, s *launch.Server) {
	const path = "/locks/probe"
	grant := p.probeRoute(role, s, "POST "+holderURL(path)+"&ttl=40s&wait=0s", "", "\xff")
	p.probeRoute(role, s, "GET "+holderURL(path), "", "")

	var held storedLock
	check(p.t, json.Unmarshal([]byte(grant), &held))
	for _, method := range []string{http.MethodPut, http.MethodDelete} {
		response, err := held.send(s, method, path)
		p.addRoute(role, method+" "+holderURL(path), response, err)
	}
}

// probeShardLimits adds the fields of a shard group whose only instance cannot hold all shards.
func (p *prober) probeShardLimits(leader *launch.Server) {
	ctx, cancel := context.WithTimeout(p.t.Context(), waitTimeout)
	defer cancel()
	client := p.openClient(ctx)
	defer client.Close()
	cfg := shardConfig(8)
	cfg.MaxCopies = 2
	instance, err := shard.Join(ctx, client, shardGroup, cfg)
	check(p.t, err)
	defer instance.Close()

	line, output := "shards "+shardGroup, ""
	p.until("the shard group reports a primary and its shortages", func() bool {
		output = p.try(line + " -o json").stdout
		return strings.Contains(output, `"token"`) && strings.Contains(output, `"shortages"`)
	})
	p.addFields("json strata "+line+":", output)
	p.probeRoute("member", leader, "GET /v1/shards?path="+shardGroup, "", "")
}

// probeRolloutRoutes adds the routes of a rollout that changes, creates and deletes a value, and
// changes one that the caller may not read.
func (p *prober) probeRolloutRoutes(leader, agent *launch.Server) {
	p.write("rollout.yaml", `name: probe-staged
values: {/config/late/limit: 1, /config/late/added: 1, /config/secret-late: third}
delete: [/config/late/oops]
`)
	p.run("config release apply rollout.yaml --stage web-9 --for %s --detach --login joe.login", century)
	// A caller without a login may not pause that rollout, so another one is needed.
	p.write("rollout.yaml", "name: probe-open\nvalues: {/config/early/limit: 1}\n")
	p.run("config release apply rollout.yaml --stage web-9 --for %s --detach", century)

	for role, s := range map[string]*launch.Server{"member": leader, "agent": agent} {
		p.until(s.String()+" has the rollouts", func() bool {
			_, err := s.Get("/v1/config/releases/probe-open/diff")
			return err == nil
		})
		p.probeRoute(role, s, "GET /v1/config/releases/probe-staged/diff", "", "")
		p.probeRoute(role, s, "PUT /v1/config/releases/probe-open/pause", "pause", "")
		p.probeRoute(role, s, "PUT /v1/config/releases/probe-open/resume", "resume", "")
	}
}

func (p *prober) probeSubtreeRestore(leader *launch.Server) {
	p.probeRoute("member", leader, "POST /v1/restore/subtree?path=/config/late&dry-run=true", "",
		p.read("backup.strata"))
}

// probeSessionEnd adds the route and the command that end a session.
func (p *prober) probeSessionEnd(leader *launch.Server) {
	newSession := func() string {
		c := zktest.Connect(p.t, leader.ZK)
		c.Must(zktest.Create("/ending-", "", zktest.Ephemeral|zktest.Sequential))
		return fmt.Sprintf("%#x", c.Session().ID)
	}
	p.probeRoute("member", leader, "DELETE /v1/sessions/ID", "end-session", "", "ID", newSession())
	p.addFields("json strata sessions end:", p.run("sessions end %s --no-wait -o json", newSession()))
}

// probePreviousVoter adds the fields of a recovery from a fleet's previous voter.
func (p *prober) probePreviousVoter() {
	p.redateLastStop(time.Hour)
	for _, flags := range []string{"--dry-run", "--allow-outdated --yes"} {
		p.addFields("json strata recover "+flags+":",
			p.run("recover --data-dir %s %s -o json", previousVoterDir, flags))
	}
}

// probeUnfinishedReload adds the fields of a member that cannot reload a file.
func (p *prober) probeUnfinishedReload(leader *launch.Server) {
	p.write(usersFile, "[invalid\n")
	p.until("the leader reports that it cannot reload its users", func() bool {
		return strings.Contains(p.get(leader, "/v1/status"), `"unfinished"`)
	})
	p.probeRoute("member", leader, "GET /v1/status", "", "")
}

// expand replaces SESSION, and other placeholders that are given as pairs with their values.
func (p *prober) expand(probe string, pairs ...string) string {
	return strings.NewReplacer(append(pairs, "SESSION", fmt.Sprintf("%#x", p.session))...).Replace(probe)
}

func (p *prober) findLeader(members []*launch.Server) (leader, follower *launch.Server) {
	p.until("a member is the leader", func() bool {
		leader = nil
		for _, member := range members {
			status, err := member.Status()
			check(p.t, err)
			if status.Leader == member.String() {
				leader = member
			} else {
				follower = member
			}
		}
		return leader != nil
	})
	return leader, follower
}

// generateTraffic makes a server report a tag, an identity, writes, a lock, a watch and errors.
func (p *prober) generateTraffic(s *launch.Server) *zktest.Client {
	// The outcome probes ask about xid 2, which must be a write.
	c := zktest.Open(p.t, s.ZK, zkclient.Session{Timeout: time.Hour})
	c.Must(zktest.Create("/seq/probe-", "", zktest.Sequential),
		zktest.Create("/locks/a/lock-", "", zktest.Ephemeral|zktest.Sequential))
	c.Auth("tag", "probe").Auth("digest", "joe:secret")
	c.Must(zktest.Create("/seq/probe-", "", zktest.Sequential),
		jute.NodeOp{Op: jute.OpGetData, Path: "/config/app", Watch: true})
	c.Exists("/missing")
	c.Try(zktest.Delete("/app"))
	c.Try(jute.NodeOp{Op: jute.OpSetData, Path: "/services/static", Version: 1}) // the route refuses it
	return c
}

var (
	readyPattern  = regexp.MustCompile(`(?m)^ready .*`)
	keyPattern    = regexp.MustCompile(`(\w+)=`)
	metricPattern = regexp.MustCompile(`(?m)^# TYPE (strata_\w+ \w+)`)
	samplePattern = regexp.MustCompile(`(?m)^(strata_\w+)\{(.*)\}`)
	labelPattern  = regexp.MustCompile(`(?:^|",)(\w+)="`)
	fieldPattern  = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)
)

// probeServer adds the keys of a server's ready line, its routes and its metrics.
func (p *prober) probeServer(role string, s *launch.Server, routes []string) {
	for _, key := range keyPattern.FindAllStringSubmatch(readyPattern.FindString(s.Stdout.String()), -1) {
		p.got.add("ready %s %s", role, key[1])
	}
	for _, route := range routes {
		withoutQuery, _, _ := strings.Cut(route, "?")
		confirm, body := path.Base(withoutQuery), ""
		if strings.HasPrefix(route, http.MethodDelete) {
			confirm = "delete"
		}
		if withoutQuery == "PUT /v1/services/probe/i1" || withoutQuery == "PUT /v1/config/value" {
			body = instanceJSON
		}
		p.probeRoute(role, s, route, confirm, body)
	}
	metrics := p.get(s, "/metrics")
	for _, metric := range metricPattern.FindAllStringSubmatch(metrics, -1) {
		p.got.add("metric %s %s", role, metric[1])
	}
	for _, sample := range samplePattern.FindAllStringSubmatch(metrics, -1) {
		for _, label := range labelPattern.FindAllStringSubmatch(sample[2], -1) {
			p.got.add("label %s %s %s", role, sample[1], label[1])
		}
	}
}

// probeRoute requests a route, adds it, and returns the response.
func (p *prober) probeRoute(role string, s *launch.Server, route, confirm, body string, placeholders ...string) string {
	method, target, _ := strings.Cut(p.expand(route, placeholders...), " ")
	response, err := s.Request(method, target, confirm, body)
	p.addRoute(role, route, response, err)
	return response
}

// addRoute adds a route and the fields of its response, unless the request has failed with err.
func (p *prober) addRoute(role, route, response string, err error) {
	if err != nil {
		p.t.Log(err)
		return
	}
	p.got.add("route %s %s", role, route)
	withoutQuery, _, _ := strings.Cut(route, "?")
	p.addFields("field "+role+" "+withoutQuery, response)
}

// addFields adds the name and type of each field in text, if it is JSON.
func (p *prober) addFields(prefix, text string) {
	values, _ := decodeJSON(text)
	for _, value := range values {
		p.addField(prefix, "", value)
	}
}

func (p *prober) addField(prefix, name string, value any) {
	kind := "null"
	switch value := value.(type) {
	case map[string]any:
		for key, field := range value {
			if !fieldPattern.MatchString(key) || strings.HasSuffix(name, ".round_trips_ms") ||
				strings.HasSuffix(name, ".child_tiers") {
				key = "*" // The key is data, such as a path or a member's name.
			}
			p.addField(prefix, name+"."+key, field)
		}
		return
	case []any:
		for _, element := range value {
			p.addField(prefix, name+"[]", element)
		}
		name, kind = cmp.Or(name, "."), "list"
	case string:
		kind = "string"
	case bool:
		kind = "boolean"
	case json.Number:
		kind = "number"
	}
	p.got.add("%s %s %s", prefix, name, kind)
}
