//go:build foreign && linux

package releases

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

var record = flag.String("releases.record", "",
	"version whose folder in testdata is written with the binary under test")

// TestRecordFixture writes the data of a new release. It is not parallel, so it finishes before the
// other tests, which then check the data and record the surface.
func TestRecordFixture(t *testing.T) {
	if *record == "" {
		t.Skip("needs -releases.record")
	}
	f := latest
	if f.version != *record {
		t.Fatalf("last entry of fixtures = %s, want %s", f.version, *record)
	}
	folder := filepath.Join("testdata", f.version)
	check(t, os.Mkdir(folder, 0o755)) // A release's fixture is never replaced.

	r := recorder{workspace: &workspace{fixture: f, t: t, dir: t.TempDir(), advertiseNames: true}}
	f.want = expected{
		Members: []string{"one", "two", "three"}, Answers: map[string]any{},
		HTTPLocks: map[string]storedLock{},
	}
	r.recordCluster()
	r.recordFourVoters()
	r.recordAutoRole()
	r.recordPreviousVoter()
	r.recordMigrations()

	// Each znode and each answer gets a line.
	text, err := json.Marshal(f.want)
	check(t, err)
	for _, keys := range []tree{
		f.want.Znodes, f.want.AgentZnodes, f.want.MigratedZnodes, f.want.FinalizedZnodes,
	} {
		for path := range keys {
			text = breakBefore(text, path)
		}
	}
	for line := range f.want.Answers {
		text = breakBefore(text, line)
	}
	check(t, os.WriteFile(filepath.Join(folder, "three.json"), append(text, '\n'), 0o644))
	args := []string{
		"--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner",
		"-cJf", filepath.Join(folder, "data.tar.xz"), "-C", r.dir,
		"three", "agent", registrarDir, securedDir, autoDir, recoveredDir, reseededDir, migratedDir,
		finalizedDir, previousVoterDir, discardedDir, runningGroupDir, "backup.strata", version2Backup,
		fourDir, listingAgentDir, listingAgentConfig, "ca", "joe.login",
	}
	check(t, runTool("tar", append(args, r.canaryFiles()...)...))
}

func breakBefore(text []byte, key string) []byte {
	return bytes.ReplaceAll(text, fmt.Appendf(nil, ",%q:", key), fmt.Appendf(nil, ",\n%q:", key))
}

// recorder writes a fixture. Everything that expires does so decades later.
type recorder struct {
	*workspace
	members     []*launch.Server
	main, other *zktest.Client // their sessions are stored
	questions   []string       // the commands whose output is recorded
}

func (r *recorder) recordCluster() {
	r.run("ca --dir ca --agent web --member=one=127.0.0.1 --member=two=127.0.0.1 --member=three=127.0.0.1")
	r.run("ca --dir ca --member=four=127.0.0.1")
	r.run("ca --dir ca --renew --years 90")
	r.recordRevokedName()
	r.write("joe.login", "joe:secret\n")
	r.members = r.startCluster("--max-session-timeout", "1h", "--container-check-interval", "1h")
	polltest.UntilNoError(r.t, "the routes can be changed", pollInterval, waitTimeout, func() error {
		return r.try("routes set /config=readonly,history=100,history-age=36500d --yes").err
	})
	r.run("routes remove /configs --yes")
	r.connect(zkclient.Session{Timeout: time.Hour}, zkclient.Session{Timeout: time.Hour})

	r.writeEarlyZnodes()
	r.useFeatures("early")
	snapshots := r.forceSnapshots()
	r.writeLateZnodes()
	r.useFeatures("late")
	r.recordVersion2Backup()
	r.recordHTTPRegistration()
	r.recordSecuredAgent()
	r.recordStoppedGroup()

	r.want.Level = r.parseLevel(r.get(r.members[0], "/v1/upgrade"))
	r.want.Znodes = readMember(r.t, r.members[0])
	for _, member := range r.members {
		r.want.Addresses = append(r.want.Addresses, member.Bind)
		r.awaitTree("before the stop", member, r.want.Znodes)
	}
	for _, command := range []string{"routes", "limit list", "config rule ls", "config release log"} {
		r.ask("%s -o json", command)
	}
	for _, line := range r.questions {
		r.want.Answers[line] = r.answer(line)
	}
	for _, c := range []*zktest.Client{r.main, r.other} {
		ephemerals := c.MustCall(jute.OpGetEphemerals, jute.AppendString(nil, "/")).Strings()
		slices.Sort(ephemerals)
		r.want.Sessions = append(r.want.Sessions, storedSession{c.Session().ID, c.Session().Password, ephemerals})
	}
	r.run("backup backup.strata")

	agent := r.awaitReady(r.startServer("agent",
		"agent", "--dir", "agent", "--mirror", "/config/late,/services/shop-late"))
	r.want.AgentZnodes = r.readAgent(agent)
	// The pipelined reads of readAgent may not make the agent cache /config/app on demand.
	zktest.Connect(r.t, agent.ZK).Must(zktest.Get("/config/app"))
	r.until("the agent has stored its four cached subtrees", func() bool {
		files, _ := filepath.Glob(r.path("agent/mirror/copy-*"))
		return len(files) >= 4
	})
	r.stop(agent)
	r.stop(r.members...)
	r.want.Stopped = time.Now().UTC()
	r.requireQuorumHistory()
	r.requireSavedState()
	r.want.ReportedSince = r.reportedSince()
	if got := r.snapshots(); !maps.Equal(got, snapshots) {
		r.t.Fatalf("snapshots = %v, want %v, so that only the log has the late part", got, snapshots)
	}
}

func (r *recorder) recordAutoRole() {
	r.want.AutoAddress = freeAddr(r.t)
	node, ctx := r.openAutoRole(autoDir, r.want.AutoAddress)
	for _, path := range autoRolePaths {
		_, err := node.Put(ctx, path, []byte("the value of "+path))
		check(r.t, err)
	}
	instance, err := shard.Join(ctx, node, shardGroup, shardConfig(8))
	check(r.t, err)
	check(r.t, instance.Close())
	r.recordExtendedTxn(ctx, node)
	r.recordOfflineRestore(ctx, node)
	check(r.t, node.Close())
	r.recordRecovery()
	r.recordDiscard()
	r.recordRunningGroup()
}

func (r *recorder) connect(main, other zkclient.Session) {
	r.main = zktest.Open(r.t, r.members[0].ZK, main).Super().Auth("digest", "joe:secret")
	r.other = zktest.Open(r.t, r.members[1].ZK, other)
}

// reconnect resumes the sessions after a change of tier, which disconnects the clients.
func (r *recorder) reconnect() { r.connect(r.main.Session(), r.other.Session()) }

func (r *recorder) ask(format string, args ...any) {
	r.questions = append(r.questions, fmt.Sprintf(format, args...))
}

// snapshots returns the name of each member's newest complete snapshot.
func (r *recorder) snapshots() map[string]string {
	newest := map[string]string{}
	for _, name := range r.want.Members {
		var modified time.Time
		entries, _ := os.ReadDir(r.path("three/" + name + "/strong/snapshots"))
		for _, entry := range entries {
			info, err := entry.Info()
			if err == nil && !strings.HasSuffix(entry.Name(), ".tmp") && info.ModTime().After(modified) {
				newest[name], modified = entry.Name(), info.ModTime()
			}
		}
	}
	return newest
}

// forceSnapshots writes enough for each member to take a snapshot, and returns the snapshots.
func (r *recorder) forceSnapshots() map[string]string {
	before := r.snapshots()
	r.main.Must(persistent("/bulk", ""))
	for range 3 {
		r.main.MustCall(jute.OpMulti, jute.AppendMulti(nil, slices.Repeat([]jute.NodeOp{zktest.Set("/bulk", "")}, 9000)))
	}
	for _, name := range r.want.Members {
		r.until(name+" takes a snapshot", func() bool { return r.snapshots()[name] != before[name] })
	}
	return r.snapshots()
}
