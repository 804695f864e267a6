//go:build foreign

package e2e

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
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
)

// The commits of earlier releases.
const (
	release010 = "6992969"
	release020 = "318f4e0"
	release030 = "fa557438"
)

// buildRelease builds an earlier release out of the repository's history.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	return build(t, `git -C .. archive "$0" | tar -x -C "$1"`, commit)
}

// buildNext builds what a next release may be: each record that members tell each other has a field
// more, and there is another level.
func buildNext(t *testing.T) string {
	t.Helper()
	return build(t, `
		cd .. && git ls-files -z -- ':!bench' | xargs -0 cp --parents -t "$1" && cd "$1"
		grep -rl '_msgpack .*struct{}' --include='*.go' coord tiers | grep -v _test.go |
			xargs perl -0pi -e 's/(_msgpack\s+struct\{\}.*?\n)\}/$1\tLater string\n}/sg'
		perl -pi -e 's/(NewestLevel Level = )(\d+)/$1 . ($2 + 1)/e' tiers/internal/tree/level.go
		grep -rq 'Later string' --include='*.go' tiers/strong && grep -rq 'Later string' --include='*.go' tiers/eventual && ! git -C "$OLDPWD" diff --no-index --quiet tiers/internal/tree/level.go "$1/tiers/internal/tree/level.go"
	`, "next")
}

// build makes a program of the sources that a script, called with name, puts into a folder, its
// first argument.
func build(t *testing.T, script, name string) string {
	t.Helper()
	dir := t.TempDir()
	if b, err := exec.Command("sh", "-ec", script, name, dir).CombinedOutput(); err != nil {
		t.Fatalf("the sources of release %s, which needs the repository with its history: %v\n%s", name, err, b)
	}
	program := filepath.Join(dir, "strata-"+name)
	c := exec.Command("go", "build", "-o", program, "./cmd/strata")
	c.Dir = dir
	if b, err := c.CombinedOutput(); err != nil {
		t.Fatalf("build release %s: %v\n%s", name, err, b)
	}
	return program
}

// work is what clients do while the members are exchanged. None of it may ever fail for good.
type work struct {
	holder  *client // of the lock, and of an instance in /services, all the time
	lock    string
	czxid   int64
	held    []*client // sessions with an ephemeral, of 4 s, and some that own nothing
	written atomic.Int64
	pause   sync.RWMutex // held, shared, for each write
	stop    func()
	stopped <-chan struct{}
	done    sync.WaitGroup
}

// startWork starts it; idle: with sessions that own nothing, of which members of 0.1.0 forget some
// when all restart one by one.
func startWork(t *testing.T, c cluster, idle bool) *work {
	t.Helper()
	stop := make(chan struct{})
	w := &work{holder: connect(t, 4*time.Second, c...), stop: sync.OnceFunc(func() { close(stop) }), stopped: stop}
	t.Cleanup(func() {
		w.stop()
		w.done.Wait()
	})
	w.holder.makePath(t, "/locks/db")
	w.holder.makePath(t, "/services/api")
	l := &zkLock{conn: w.holder.Conn, dir: "/locks/db", prefix: "holder-", deadline: time.Now().Add(patience)}
	if _, err := l.acquire(); err != nil {
		t.Fatal(err)
	}
	w.lock = l.dir + "/" + l.place
	_, stat, err := w.holder.Exists(w.lock)
	if err != nil {
		t.Fatal(err)
	}
	w.czxid = stat.Czxid
	if _, err := w.holder.Create("/services/api/one", []byte("http"), zk.FlagEphemeral, everyone); err != nil {
		t.Fatal(err)
	}
	for i := range c {
		if idle {
			w.held = append(w.held, connect(t, 10*time.Second, append(c[i:len(c):len(c)], c[:i]...)...))
		}
		x := connect(t, 4*time.Second, append(c[i:len(c):len(c)], c[:i]...)...)
		if _, err := x.Create(fmt.Sprintf("/held-%d", i), nil, zk.FlagEphemeral, everyone); err != nil {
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
func (w *work) startWriter(t *testing.T, dir string, servers ...*member) {
	t.Helper()
	writer := connect(t, 10*time.Second, servers...)
	writer.makePath(t, dir)
	w.done.Go(func() { w.write(t, writer, dir) })
}

// write creates one znode after the other until stop, and looks for all of them then.
func (w *work) write(t *testing.T, c *client, dir string) {
	n := 0
	for ; ; n++ {
		select {
		case <-w.stopped:
			names, _, err := c.Children(dir)
			if err != nil || len(names) != n {
				t.Errorf("%d znodes of %d were acknowledged and are there, %v", len(names), n, err)
			}
			return
		default:
		}
		w.pause.RLock()
		begun := time.Now()
		for {
			_, err := c.Create(fmt.Sprintf("%s/%06d", dir, n), nil, 0, everyone)
			if err == nil || errors.Is(err, zk.ErrNodeExists) {
				break // or an earlier try was applied, whose answer was lost
			}
			if !lost(err) || time.Since(begun) > patience {
				t.Errorf("%s/%06d, after %v: %v", dir, n, time.Since(begun), err)
				w.pause.RUnlock()
				return
			}
		}
		w.pause.RUnlock()
		w.written.Add(1)
	}
}

// check looks whether everything is held, at each member.
func (w *work) check(t *testing.T, what string, c cluster) {
	t.Helper()
	before := w.written.Load()
	until(t, what+": writes go on", func() error {
		if n := w.written.Load() - before; n < 20 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	for _, m := range c {
		x := connect(t, 4*time.Second, m)
		until(t, what+": "+m.name+" shows lock and service", func() error {
			ok, stat, err := x.Exists(w.lock)
			if err != nil || !ok || stat.Czxid != w.czxid {
				return fmt.Errorf("the lock: %v, %+v, %v", ok, stat, err)
			}
			return x.sees("/services/api/one", true)()
		})
		x.Close()
	}
	w.compare(t, what, c)
	for i, x := range append([]*client{w.holder}, w.held...) {
		if n := x.sessionsLost(); n != 0 {
			t.Fatalf("%s: session %d was lost", what, i)
		}
	}
}

// exchange stops a member in the planned way and starts it with another program.
func exchange(t *testing.T, m *member, program string) {
	t.Helper()
	if code := m.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("%s: exit code %d", m.name, code)
	}
	m.program = program
	m.start(t)
	m.waitReady(t)
}

// compare waits until the replicated trees of all members are the same, byte for byte: each has
// applied the same entries, and programs of two releases must do the same with them.
func (w *work) compare(t *testing.T, what string, c cluster) {
	t.Helper()
	w.pause.Lock()
	defer w.pause.Unlock()
	until(t, what+": the members' trees are the same", func() error {
		var first string
		for i, m := range c {
			backup, err := m.get("/v1/backup?stale=true", http.StatusOK)
			if err != nil {
				return err
			}
			// Before the tree, which begins with its magic, is what is said of the backup; behind
			// it a checksum of all.
			tree := backup[strings.Index(backup, "strata\x00") : len(backup)-sha256.Size]
			if i == 0 {
				first = tree
			} else if tree != first {
				return fmt.Errorf("%d bytes at %s, %d at %s", len(first), c[0].name, len(tree), m.name)
			}
		}
		return nil
	})
}

func run(program string, args ...string) (string, error) {
	b, err := exec.Command(program, args...).CombinedOutput()
	return string(b), err
}

// Members of release 0.1.0 are exchanged for this program and back, one at a time, under load, with
// a lock and sessions held all the time. Then the level is raised, and 0.1.0 stays outside.
func TestRollingUpgrade(t *testing.T) {
	old := buildRelease(t, release010)
	roll(t, old, binary, "version 0.1.0", func(t *testing.T, c cluster) {
		startsNot(t, c[2], old, "was it written by a newer one?")
		fresh := newMember(t, "fresh", "--bind", freePort(t), "--join", c[0].bind)
		fresh.program = old
		fresh.start(t)
		leader := c.leader(t)
		until(t, "the leader says why it does not take 0.1.0 in", func() error {
			if log := leader.stderr.String(); !strings.Contains(log, "0.1.0, which supports feature levels up to 0") {
				return errors.New(tail(log, 5))
			}
			return nil
		})
		fresh.signal(t, syscall.SIGTERM)
	})
}

// The same with this program and what the next one may be.
func TestRollingUpgradeToTheNextRelease(t *testing.T) {
	roll(t, binary, buildNext(t), "runs version", func(t *testing.T, c cluster) {
		startsNot(t, c[2], binary, "too old for the cluster")
		fresh := newMember(t, "fresh", "--bind", freePort(t), "--join", c[0].bind)
		fresh.start(t)
		if code := fresh.wait(t); code != 1 || !strings.Contains(fresh.stderr.String(), "too old for the cluster") {
			t.Errorf("a new member: %d, %s", code, fresh.stderr.String())
		}
	})
}

// startRelease starts three members of the given binary, on ports that survive a restart.
func startRelease(t *testing.T, program string, args ...string) cluster {
	t.Helper()
	binds := []string{freePort(t), freePort(t), freePort(t)}
	var c cluster
	for i, name := range []string{"one", "two", "three"} {
		m := newMember(t, name, "--bind", binds[i], "--join", strings.Join(binds, ","), "--bootstrap-expect", "3",
			"--zk-listen", freePort(t), "--admin-listen", freePort(t))
		m.program, m.args = program, append(m.args, args...)
		m.start(t)
		c = append(c, m)
	}
	for _, m := range c {
		m.waitReady(t)
	}
	return c
}

// roll exchanges the members of a cluster of one program for another, back, and again, and raises
// the level. waits is in what keeps it from that before; outside is called when it is done.
func roll(t *testing.T, from, to, waits string, outside func(*testing.T, cluster)) {
	t.Helper()
	c := startRelease(t, from)
	w := startWork(t, c, from == binary)
	w.check(t, "before", c)
	for _, step := range []struct{ what, program string }{{"up", to}, {"back", from}, {"up again", to}} {
		for i, m := range c {
			if step.what == "up again" && i == len(c)-1 {
				refuseUpgrade(t, to, c[0], waits)
			}
			exchange(t, m, step.program)
			w.check(t, step.what+", "+m.name, c)
		}
	}
	until(t, "all members can follow", func() error {
		out, err := run(to, "upgrade", "--yes", "--admin", c[1].admin)
		if err != nil {
			return errors.New(out)
		}
		return nil
	})
	w.check(t, "raised", c)
	if out, err := run(to, "status", "--admin", c[0].admin); err != nil || !strings.Contains(out, ", the highest that the members support") {
		t.Errorf("%v, %s", err, out)
	}
	outside(t, c)
	w.check(t, "at the end", c)
	w.stop()
	w.done.Wait()
}

// refuseUpgrade asks for an upgrade while a member can't follow.
func refuseUpgrade(t *testing.T, program string, m *member, why string) {
	t.Helper()
	if out, err := run(program, "upgrade", "--yes", "--admin", m.admin); err == nil || !strings.Contains(out, "cannot raise the feature level") || !strings.Contains(out, why) {
		t.Errorf("an upgrade with a member that can't follow: %v, %s", err, out)
	}
}

// startsNot starts a member with a program that is too old for its directory, which stays as it is,
// and then with the right one.
func startsNot(t *testing.T, m *member, old, why string) {
	t.Helper()
	right := m.program
	if code := m.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	before, err := os.ReadFile(filepath.Join(m.dir, "strata.json"))
	if err != nil {
		t.Fatal(err)
	}
	m.program = old
	m.start(t)
	if code := m.wait(t); code != 1 || !strings.Contains(m.stderr.String(), why) {
		t.Errorf("an older program on a raised directory: %d, %s", code, m.stderr.String())
	}
	if after, err := os.ReadFile(filepath.Join(m.dir, "strata.json")); err != nil || string(after) != string(before) {
		t.Errorf("%s, %v; was %s", after, err, before)
	}
	m.program = right
	m.start(t)
	m.waitReady(t)
}
