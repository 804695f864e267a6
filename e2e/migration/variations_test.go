//go:build foreign && linux

package migration

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/tiers/strong"
)

// variation is an ensemble that differs from the tutorial's.
type variation struct {
	name string
	layout
	// prepare, if not nil, changes the running ensemble after it has received its data.
	prepare func(*testing.T, *ensemble)
	// refusal is part of the check's error, or empty if the ensemble must migrate.
	refusal string
	// fails is the command that meets a fault which no rehearsal can find, and cause is part of its
	// error. The command must return to the system that served before.
	fails, cause string
}

func withFlags(flags ...string) func(*testing.T, *server) []string {
	return func(*testing.T, *server) []string { return flags }
}

var (
	standalone = layout{voters: 1}
	noDigests  = []string{"-Dzookeeper.digest.enabled=false"}
	bigBuffer  = []string{"-Djute.maxbuffer=3145728"}
)

var variations = []variation{
	{name: "observer, no admin API",
		voters: 2, observers: 1, flags: withFlags("--admin-listen=")},
	{name: "AdminServer on the admin port",
		voters: 1, lines: "admin.serverPort=ADMIN_PORT\n"},
	{
		name: "admin port taken", layout: standalone, refusal: "--admin-listen",
		prepare: func(t *testing.T, e *ensemble) {
			l, err := net.Listen("tcp", e.servers[0].admin)
			check(t, err)
			t.Cleanup(func() { l.Close() })
		},
	},
	{
		name: "UDP port taken", voters: 2, refusal: "UDP: the member's address",
		prepare: func(t *testing.T, e *ensemble) {
			c, err := net.ListenPacket("udp", e.servers[1].quorum)
			check(t, err)
			t.Cleanup(func() { c.Close() })
		},
	},
	{
		name: "unreachable advertised address", refusal: "cannot reach the member of server.",
		voters: 2, flags: func(t *testing.T, _ *server) []string {
			return []string{"--advertise", freeAddr(t)}
		},
	},
	{
		name: "little disk space", refusal: "free some space",
		voters: 1, flags: withFlags("--disk-reserve", fmt.Sprint(int64(1)<<60)),
	},
	{
		name: "large znode", prepare: createLarge, refusal: "--max-frame",
		voters: 1, jvm: bigBuffer, lines: "jute.maxbuffer=3145728\n",
	},
	{
		name: "large znode with --max-frame", prepare: createLarge,
		voters: 1, jvm: bigBuffer, flags: withFlags("--max-frame", "3145728"),
	},
	{name: "dynamic configuration", voters: 2, lines: "reconfigEnabled=true\n"},
	{name: "Java properties syntax",
		voters: 1, lines: "snapCount: 1000\n4lw.commands.whitelist srvr, ruok,\n"},
	{name: "unknown key", voters: 1, lines: "mystery=1\n",
		refusal: `--accept "mystery"`},
	{name: "accepted key", voters: 1, lines: "mystery=1\n",
		flags: withFlags("--accept", "mystery")},
	{
		name: "digestAlg differs from the ACLs", refusal: "--digest-algorithm",
		voters: 1, flags: withFlags("--digest-algorithm", "SHA-256"),
	},
	{name: "digest mismatch", layout: standalone, prepare: alterLog("value-bbb"), refusal: "digest"},
	{
		name: "diverged data", voters: 3, jvm: noDigests,
		prepare: alterLog("value-bbb"),
		refusal: `"/app/open" has other data, ACLs or versions); server.1 disagrees with the majority`,
	},
	{
		name: "diverged ACL", voters: 2, prepare: alterLog("user-bbb"),
		refusal: `"/app/secret" has other data, ACLs or versions); no majority agrees`,
	},
	{
		name: "stop command fails", fails: "cutover", cause: "no such unit",
		voters: 1, flags: withFlags("--stop-command", "echo no such unit; exit 5"),
	},
	{
		name: "Strata fails to start", fails: "cutover", cause: "--sasl-users",
		voters: 3, flags: func(t *testing.T, s *server) []string {
			users := s.file("users")
			check(t, os.WriteFile(users, []byte("user: password\n"), 0o600))
			return []string{"--sasl-users", users, "--stop-command",
				"rm " + users + "; sh " + s.file("stop")}
		},
	},
	{
		name: "ZooKeeper fails to start", fails: "rollback", cause: "exit status 5",
		voters: 3, flags: withFlags("--start-command", "exit 5"),
	},
}

func createLarge(t *testing.T, e *ensemble) {
	_, err := connect(t, e.hosts).Create("/app/large", make([]byte, 2_000_000), 0,
		zk.WorldACL(zk.PermAll))
	check(t, err)
}

// alterLog changes text, which ends in "bbb", in the first server's log. The change preserves the
// record's Adler-32.
func alterLog(text string) func(*testing.T, *ensemble) {
	return func(t *testing.T, e *ensemble) {
		until(t, "the log contains "+text, func() bool {
			logs, err := filepath.Glob(e.servers[0].file("log/version-2/log.*"))
			check(t, err)
			for _, name := range logs {
				f, err := os.OpenFile(name, os.O_RDWR, 0)
				check(t, err)
				defer f.Close()
				head := make([]byte, 1<<16)
				f.Read(head)
				if i := bytes.Index(head, []byte(text)); i >= 0 {
					_, err := f.WriteAt([]byte("c`c"), int64(i+len(text)-3))
					check(t, err)
					return true
				}
			}
			return false
		})
	}
}

// TestMigrationPreservesDataOrIsRefused asserts one property: either the check and the cutover
// refuse while ZooKeeper is untouched, or the cutover and the rollback both succeed with identical
// data and access. After a fault that begins only during a switch, the previous system serves with
// the same data and access.
func TestMigrationPreservesDataOrIsRefused(t *testing.T) {
	binary, jars := strataBinary(t), serverJars(t)
	for _, v := range variations {
		t.Run(v.name, func(t *testing.T) {
			e := newEnsemble(t, binary, jars, v.layout)
			c := newClients(t, e)
			if v.prepare != nil {
				v.prepare(t, e)
			}
			if v.refusal != "" {
				checkRefusal(t, e, c, v.refusal)
			} else {
				checkRoundTrip(t, e, c, &v)
			}
		})
	}
}

// migrate runs a migrate command, and expects an error that contains cause, or none if it is empty.
func (e *ensemble) migrate(t *testing.T, cause, command string, flags ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), e.binary,
		e.args(e.servers[0], command, flags...)...).CombinedOutput()
	if (err != nil) != (cause != "") || !strings.Contains(string(out), cause) {
		t.Fatalf("migrate %s = %v, want the error %q:\n%s", command, err, cause, out)
	}
	return string(out)
}

// footprint describes ZooKeeper's processes, and the entries of its dataDir and dataLogDir.
func (e *ensemble) footprint(t *testing.T) (text string) {
	for _, s := range e.servers {
		var system string // a single probe times out if the server stalls for a second
		until(t, s.client+" serves", func() bool { system = s.system(); return system != "" })
		pid, err := os.ReadFile(s.file("pid"))
		check(t, err)
		entries, _ := filepath.Glob(s.file("*"))
		logs, _ := filepath.Glob(s.file("log/*"))
		entries = slices.DeleteFunc(entries,
			func(e string) bool { return e == s.file("strata-migrate.json") })
		text += fmt.Sprintln(system, string(pid), entries, logs)
	}
	return text
}

func checkRefusal(t *testing.T, e *ensemble, c *clients, refusal string) {
	footprint, view := e.footprint(t), c.view(t)
	e.migrate(t, refusal, "check")
	e.migrate(t, refusal, "cutover")
	if got := e.footprint(t); got != footprint {
		t.Errorf("after the refusal, the servers are\n%s\nwant\n%s", got, footprint)
	}
	c.expect(t, "the refusal", view)
}

func checkRoundTrip(t *testing.T, e *ensemble, c *clients, v *variation) {
	for _, step := range []struct{ command, from, to string }{
		{"cutover", "zookeeper", "strata"}, {"rollback", "strata", "zookeeper"},
	} {
		c.rewrite(t)
		view, cause := c.view(t), ""
		if v.fails == step.command {
			cause, step.to = v.cause, step.from
		}
		e.migrate(t, "", "check")
		e.migrate(t, cause, step.command)
		for _, s := range e.servers {
			until(t, step.to+" serves on "+s.client, func() bool { return s.system() == step.to })
		}
		c.expect(t, "the "+step.command, view)
		if cause != "" {
			c.rewrite(t)
			return
		}
		if out := e.migrate(t, "", "status"); strings.Count(out, "  serving") != len(e.servers) {
			t.Errorf("status after the %s:\n%s", step.command, out)
		}
	}
	c.rewrite(t)
}

func TestFinalizeSucceedsWithoutAdminAPI(t *testing.T) {
	e := newEnsemble(t, strataBinary(t), serverJars(t),
		layout{voters: 1, flags: withFlags("--admin-listen=")})
	e.migrate(t, "has not switched to Strata", "finalize", "--yes")
	run(t, "sh", e.servers[0].file("stop"))
	until(t, "ZooKeeper stops", func() bool { return tcpRefused(e.servers[0].client) })
	e.migrate(t, "not running", "status")
	run(t, "sh", e.servers[0].file("start"))
	e.awaitAll(t)
	e.migrate(t, "", "cutover")
	before := e.migrate(t, "", "status")
	want := fmt.Sprintf("the feature level is %d\n", strong.NewestLevel)
	if out := e.migrate(t, "", "finalize", "--yes"); !strings.Contains(out, want) {
		t.Errorf("finalize printed %q, want %q in it", out, want)
	}
	if after := e.migrate(t, "", "status"); !strings.Contains(before, "reversible") ||
		!strings.Contains(after, "finalized") {
		t.Errorf("status before and after the finalization:\n%s%s", before, after)
	}
	e.migrate(t, "has been finalized", "rollback")
}

func tcpRefused(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err != nil
}

// clients are two sessions with different access.
type clients struct{ owner, anonymous *zk.Conn }

// newClients connects to e, and creates znodes of several kinds below /app.
func newClients(t *testing.T, e *ensemble) *clients {
	c := &clients{connect(t, e.hosts), connect(t, e.hosts)}
	check(t, c.owner.AddAuth("digest", []byte("user-bbb:password")))
	open := zk.WorldACL(zk.PermAll)
	_, err := c.owner.Multi(
		&zk.CreateRequest{Path: "/app", Acl: open},
		&zk.CreateRequest{Path: "/app/open", Data: []byte("value-bbb"), Acl: open},
		&zk.CreateRequest{Path: "/app/secret", Acl: zk.DigestACL(zk.PermAll, "user-bbb", "password")},
		&zk.CreateRequest{Path: "/app/lock-", Flags: zk.FlagEphemeral | zk.FlagSequence, Acl: open})
	check(t, err)
	return c
}

// view returns each client's session, and the result of reading each znode with it.
func (c *clients) view(t *testing.T) map[string]string {
	view := make(map[string]string)
	for name, conn := range map[string]*zk.Conn{"owner": c.owner, "anonymous": c.anonymous} {
		until(t, name+" is connected", func() bool { _, err := conn.Sync("/app"); return err == nil })
		view[name] = fmt.Sprint("session ", conn.SessionID())
		if config, _, err := conn.Get("/zookeeper/config"); !errors.Is(err, zk.ErrNoNode) {
			check(t, err)
			servers, _, _ := strings.Cut(string(config), "version=")
			view[name+" servers"] = servers
		}
		children, _, err := conn.Children("/app")
		check(t, err)
		for _, child := range append(children, "") {
			p := path.Join("/app", child)
			data, stat, err := conn.Get(p)
			acl, _, aclErr := conn.GetACL(p)
			view[name+" "+p] = fmt.Sprintf("%x %+v %v %v %v", sha256.Sum256(data), stat, err, acl,
				aclErr)
		}
	}
	return view
}

func (c *clients) expect(t *testing.T, after string, want map[string]string) {
	t.Helper()
	if got := c.view(t); !maps.Equal(got, want) {
		t.Errorf("after %s, clients see\n%v\nwant\n%v", after, got, want)
	}
}

// rewrite writes each znode's value again, and adds a znode.
func (c *clients) rewrite(t *testing.T) {
	t.Helper()
	children, _, err := c.owner.Children("/app")
	check(t, err)
	for _, child := range children {
		data, stat, err := c.owner.Get("/app/" + child)
		check(t, err)
		_, err = c.owner.Set("/app/"+child, data, stat.Version)
		check(t, err)
	}
	_, err = c.owner.Create("/app/item-", nil, zk.FlagSequence, zk.WorldACL(zk.PermAll))
	check(t, err)
}
