//go:build foreign

package e2e

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// tooOld is part of the error of a binary that does not support the cluster's feature level.
const tooOld = "too old for the cluster"

// buildPrevious builds the previous release from the repository's history.
func buildPrevious(t *testing.T) string {
	t.Helper()
	return build(t, `../.ci/extract "$0" "$1"`, "previous")
}

// buildNext builds a simulated next release, which adds a feature level and a field to every
// message between members.
func buildNext(t *testing.T) string {
	t.Helper()
	return build(t, `
		cd .. && git ls-files -z -- ':!bench' | xargs -0 cp --parents -t "$1" && cd "$1"
		grep -rl '_msgpack .*struct{}' --include='*.go' coord tiers internal/agent internal/recipe internal/store | grep -v _test.go |
			xargs perl -0pi -e 's/(\n\t_msgpack\s+struct\{\}.*?\n)\}/$1\tLater string\n}/sg'
		perl -pi -e 's/(NewestLevel Level = )(\d+)/$1 . ($2 + 1)/e' internal/store/tree/level.go
		grep -rq 'Later string' --include='*.go' tiers/strong && grep -rq 'Later string' --include='*.go' tiers/eventual && ! git -C "$OLDPWD" diff --no-index --quiet internal/store/tree/level.go "$1/internal/store/tree/level.go"
	`, "next")
}

// build runs a shell script that writes a source tree to the directory $1, with name as $0. It then
// compiles that tree and returns the binary.
func build(t *testing.T, script, name string) string {
	t.Helper()
	dir := t.TempDir()
	if b, err := exec.Command("sh", "-ec", script, name, dir).CombinedOutput(); err != nil {
		t.Fatalf("prepare the sources of release %s, which requires the Git history: %v\n%s", name,
			err, b)
	}
	program, err := process.Build(dir, filepath.Join(dir, "strata-"+name))
	if err != nil {
		t.Fatalf("release %s: %v", name, err)
	}
	return program
}

// workload is the client load during rolling restarts. No operation may fail permanently.
type workload struct {
	holder  *client // holds the lock and a service registration throughout
	lock    string
	czxid   int64
	held    []*client // 4 s sessions that own an ephemeral, and idle sessions that own no znode
	written atomic.Int64
	pause   sync.RWMutex // read-locked during each write
	stop    func()
	stopped <-chan struct{}
	done    sync.WaitGroup
}

func startWorkload(t *testing.T, c cluster) *workload {
	t.Helper()
	stop := make(chan struct{})
	w := &workload{holder: connect(t, 4*time.Second, c...),
		stop: sync.OnceFunc(func() { close(stop) }), stopped: stop}
	t.Cleanup(func() {
		w.stop()
		w.done.Wait()
	})
	w.holder.makePath(t, "/locks/db")
	w.holder.makePath(t, "/services/api")
	l := &zkLock{conn: w.holder.Conn, dir: "/locks/db", prefix: "holder-",
		deadline: time.Now().Add(waitTimeout)}
	if _, err := l.acquire(); err != nil {
		t.Fatal(err)
	}
	w.lock = l.dir + "/" + l.znode
	_, stat, err := w.holder.Exists(w.lock)
	if err != nil {
		t.Fatal(err)
	}
	w.czxid = stat.Czxid
	if _, err := w.holder.Create("/services/api/one", []byte("http"), zk.FlagEphemeral,
		openACL); err != nil {
		t.Fatal(err)
	}
	for i := range c {
		w.held = append(w.held, connect(t, 10*time.Second, append(c[i:len(c):len(c)], c[:i]...)...))
		x := connect(t, 4*time.Second, append(c[i:len(c):len(c)], c[:i]...)...)
		if _, err := x.Create(fmt.Sprintf("/held-%d", i), nil, zk.FlagEphemeral, openACL); err != nil {
			t.Fatal(err)
		}
		w.held = append(w.held, x)
	}
	for i := range c {
		w.startWriter(t, fmt.Sprintf("/written-%d", i), append(c[i:len(c):len(c)], c[:i]...)...)
	}
	return w
}

// startWriter adds a client of the given servers that creates znodes below dir until w is stopped.
func (w *workload) startWriter(t *testing.T, dir string, servers ...*member) {
	t.Helper()
	writer := connect(t, 10*time.Second, servers...)
	writer.makePath(t, dir)
	w.done.Go(func() { w.write(t, writer, dir) })
}

// write creates znodes until w is stopped, and then checks that all of them exist.
func (w *workload) write(t *testing.T, c *client, dir string) {
	n := 0
	for ; ; n++ {
		select {
		case <-w.stopped:
			names, _, err := c.Children(dir)
			if err != nil || len(names) != n {
				t.Errorf("Children() returned %d znodes, want the %d acknowledged: %v", len(names),
					n, err)
			}
			return
		default:
		}
		w.pause.RLock()
		start := time.Now()
		for {
			_, err := c.Create(fmt.Sprintf("%s/%06d", dir, n), nil, 0, openACL)
			if err == nil || errors.Is(err, zk.ErrNodeExists) {
				break // ErrNodeExists follows an attempt whose response was lost
			}
			if !isConnectionLoss(err) || time.Since(start) > waitTimeout {
				t.Errorf("create %s/%06d failed after %v: %v", dir, n, time.Since(start), err)
				w.pause.RUnlock()
				return
			}
		}
		w.pause.RUnlock()
		w.written.Add(1)
	}
}

// check verifies that writes continue, that every member has the lock and the registration, that
// the replicas are equal, and that no session was lost.
func (w *workload) check(t *testing.T, step string, c cluster) {
	t.Helper()
	before := w.written.Load()
	until(t, step+": writes continue", func() error {
		if n := w.written.Load() - before; n < 20 {
			return fmt.Errorf("%d new writes, want at least 20", n)
		}
		return nil
	})
	for _, m := range c {
		x := connect(t, 4*time.Second, m)
		until(t, step+": "+m.Name+" has the lock and the registration", func() error {
			ok, stat, err := x.Exists(w.lock)
			if err != nil || !ok || stat.Czxid != w.czxid {
				return fmt.Errorf("Exists(lock) = %v, %+v, %v; want the original znode", ok, stat, err)
			}
			return x.checkExists("/services/api/one", true)()
		})
		x.Close()
	}
	w.compare(t, step, c)
	for i, x := range append([]*client{w.holder}, w.held...) {
		if n := x.sessionsLost(); n != 0 {
			t.Fatalf("%s: session %d was lost", step, i)
		}
	}
}

// restartWith stops a process gracefully and restarts it with another binary.
func restartWith(t *testing.T, m *member, program string) {
	t.Helper()
	if code := m.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code of %s = %d, want 0", m.Name, code)
	}
	m.Program = program
	m.StartForTest(t)
	m.waitReady(t)
}

// compare waits until all members have byte-identical trees. Different releases must apply the same
// log entries in the same way.
func (w *workload) compare(t *testing.T, step string, c cluster) {
	t.Helper()
	w.pause.Lock()
	defer w.pause.Unlock()
	until(t, step+": the members' trees are identical", func() error {
		var first string
		for i, m := range c {
			backup, err := m.Get("/v1/backup?stale=true")
			if err != nil {
				return err
			}
			// Skip the backup's metadata, which precedes the tree's magic number, and the trailing
			// checksum.
			tree := backup[strings.Index(backup, "strata\x00") : len(backup)-sha256.Size]
			if i == 0 {
				first = tree
			} else if tree != first {
				return fmt.Errorf("trees differ: %d bytes at %s, %d at %s", len(first), c[0].Name,
					len(tree), m.Name)
			}
		}
		return nil
	})
}

func run(program string, args ...string) (string, error) {
	b, err := exec.Command(program, args...).CombinedOutput()
	return string(b), err
}

// startRelease starts three members of the given binary, on ports that survive a restart.
func startRelease(t *testing.T, program string, args ...string) cluster {
	t.Helper()
	binds := []string{freePort(t), freePort(t), freePort(t)}
	var c cluster
	for i, name := range []string{"one", "two", "three"} {
		m := newMember(t, name, "--bind", binds[i], "--join", strings.Join(binds, ","),
			"--bootstrap-expect", "3",
			"--zk-listen", freePort(t), "--admin-listen", freePort(t))
		m.Program, m.Args = program, append(m.Args, args...)
		m.StartForTest(t)
		c = append(c, m)
	}
	for _, m := range c {
		m.waitReady(t)
	}
	return c
}

// Members move from this build to a simulated next release, back, and forward again, one at a time,
// under load and with a lock and sessions held. The feature level can be raised only after the last
// member is upgraded, and then excludes this build.
func TestRollingUpgradeToTheNextRelease(t *testing.T) {
	from, to := binary, buildNext(t)
	c := startRelease(t, from)
	w := startWorkload(t, c)
	w.check(t, "before", c)
	steps := []struct{ name, program string }{
		{"upgrade", to}, {"downgrade", from}, {"second upgrade", to},
	}
	for _, step := range steps {
		for i, m := range c {
			if step.name == "second upgrade" && i == len(c)-1 {
				expectUpgradeRefused(t, to, c[0], "runs version")
			}
			restartWith(t, m, step.program)
			w.check(t, step.name+", "+m.Name, c)
		}
	}
	until(t, "the feature level is raised", func() error {
		out, err := run(to, "upgrade", "--yes", "--admin", c[1].Admin)
		if err != nil {
			return errors.New(out)
		}
		return nil
	})
	w.check(t, "raised", c)
	if out, err := run(to, "status", "--admin", c[0].Admin); err != nil ||
		!strings.Contains(out, ", the highest that the members support") {
		t.Errorf("strata status = %v, %s; want the highest feature level", err, out)
	}

	expectOldBinaryRejected(t, c[2], from)
	fresh := newMember(t, "fresh", "--bind", freePort(t), "--join", c.binds())
	fresh.StartForTest(t)
	if code := fresh.wait(t); code != 1 || !strings.Contains(fresh.Log(), tooOld) {
		t.Errorf("exit code of an outdated new member = %d, want 1 and a version error:\n%s",
			code, fresh.Log())
	}
	w.check(t, "at the end", c)
	w.stop()
	w.done.Wait()
}

// expectUpgradeRefused checks that raising the feature level fails for the given reason.
func expectUpgradeRefused(t *testing.T, program string, m *member, reason string) {
	t.Helper()
	if out, err := run(program, "upgrade", "--yes", "--admin", m.Admin); err == nil ||
		!strings.Contains(out, "cannot raise the feature level") || !strings.Contains(out, reason) {
		t.Errorf("strata upgrade with an old member = %v, %s; want a refusal with %q", err, out, reason)
	}
}

// expectOldBinaryRejected checks that a binary that is too old for m's data directory fails to
// start and leaves strata.json unchanged. It then restarts m with its current binary.
func expectOldBinaryRejected(t *testing.T, m *member, old string) {
	t.Helper()
	current := m.Program
	if code := m.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code = %d, want 0", code)
	}
	before, err := os.ReadFile(filepath.Join(m.dir, "strata.json"))
	if err != nil {
		t.Fatal(err)
	}
	m.Program = old
	m.StartForTest(t)
	if code := m.wait(t); code != 1 || !strings.Contains(m.Log(), tooOld) {
		t.Errorf("exit code of the old binary = %d, want 1 and %q in:\n%s", code, tooOld, m.Log())
	}
	if after, err := os.ReadFile(filepath.Join(m.dir, "strata.json")); err != nil ||
		string(after) != string(before) {
		t.Errorf("strata.json = %s, %v; want %s", after, err, before)
	}
	m.Program = current
	m.StartForTest(t)
	m.waitReady(t)
}
