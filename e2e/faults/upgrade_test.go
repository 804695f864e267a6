//go:build foreign

package faults

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// Members of the previous release are upgraded under partitions, crashes and replaced disks. No
// eventual znode that has reached a second member may be lost, and no deleted one may return.
func TestRollingUpgradeKeepsEventualZnodes(t *testing.T) {
	const initialZnodes = 30_000
	previous := buildPrevious(t)
	c := newStoppedCluster(t, 3, nil)
	for _, m := range c.members {
		m.Program = previous
		m.restart()
	}
	c.ready()

	l := &ledger{t: t, replicated: make(map[string]bool), deleted: make(map[string]bool)}
	for _, m := range c.members {
		conn := m.mustConnect()
		l.create(conn, initialZnodes/len(c.members))
		conn.Close()
	}
	l.awaitAgreement(c, "before the upgrade")

	for i, m := range c.members {
		witness, absentee := c.members[(i+1)%3], c.members[(i+2)%3]
		l.upgradeUnderFaults(c, m, witness, absentee)
		l.awaitAgreement(c, "after the upgrade of "+m.Name)
		l.replaceDisk(c, witness, absentee, m)
		l.awaitAgreement(c, "after the replacement of the disk of "+witness.Name)
	}

	until(t, "strata upgrade succeeds", func() error {
		command := c.members[0].Command(binary, "upgrade", "--yes", "--admin", adminAddress)
		if out, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	l.replaceDisk(c, c.members[0], c.members[1], c.members[2])
	l.awaitAgreement(c, "after strata upgrade")
	l.checkData(c)
}

// buildPrevious builds the previous release from the repository's history.
func buildPrevious(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("../../.ci/extract", "previous", dir).CombinedOutput(); err != nil {
		t.Fatalf("extract the previous release, which requires the Git history: %v\n%s", err, out)
	}
	program, err := process.Build(dir, filepath.Join(dir, "strata-previous"))
	if err != nil {
		t.Fatalf("build the previous release: %v", err)
	}
	return program
}

// ledger records the znodes on an eventual route that must exist, and those that must not.
type ledger struct {
	t          *testing.T
	dirs       []string        // each batch of znodes has its own parent
	replicated map[string]bool // the znodes that have reached a second member, and are not deleted
	deleted    map[string]bool
	// pending holds the znodes that must reach the other members, because their own member has kept
	// them through all faults.
	pending []string
}

// upgradeUnderFaults partitions m while both sides write. It kills m when the partition has ended
// and a witness has some of its znodes, and starts the new release while the absentee is down too.
func (l *ledger) upgradeUnderFaults(c *cluster, m, witness, absentee *member) {
	atMember, atWitness := m.mustConnect(), witness.mustConnect()
	defer atMember.Close()
	defer atWitness.Close()

	m.partition(true)
	isolated := l.create(atMember, 2000)
	l.create(atWitness, 2000)
	l.delete(atWitness, 500)
	c.leader(witness, absentee)
	m.partition(false)

	l.observe(atWitness, isolated)
	m.kill()
	// The kill may lose the last writes of m that the witness has not received.
	l.pending = slices.DeleteFunc(l.pending, func(path string) bool { return tiers.ParentPath(path) == isolated })
	absentee.kill()
	m.Program = binary
	m.restart()
	absentee.restart()
	c.ready()
}

// replaceDisk lets m write while only the witness can receive its znodes, and then deletes its
// data. It kills m once more while m fetches all znodes.
func (l *ledger) replaceDisk(c *cluster, m, witness, absentee *member) {
	atMember, atWitness := m.mustConnect(), witness.mustConnect()
	defer atMember.Close()
	defer atWitness.Close()

	absentee.partition(true)
	l.observe(atWitness, l.create(atMember, 2000))
	m.kill()
	l.pending = nil
	absentee.partition(false)
	if err := os.RemoveAll(m.dir); err != nil {
		l.t.Fatal(err)
	}

	m.throttle("16mbit") // keeps the sync in progress for several seconds
	m.restart()
	until(l.t, m.Name+" has stored its first pages", func() error {
		// The others refuse a new disk under the name of a member that they still consider alive.
		if err := m.CheckRunning(); err != nil {
			m.restart()
			return err
		}
		const firstPages = 1 << 20
		info, err := os.Stat(filepath.Join(m.dir, "eventual", "records.journal"))
		if err == nil && info.Size() < firstPages {
			err = fmt.Errorf("its journal has %d bytes, want %d", info.Size(), firstPages)
		}
		return err
	})
	m.kill()
	m.throttle("")
	m.restart()
	c.ready()
}

// create creates znodes below a new parent, and returns that parent.
func (l *ledger) create(conn *zkclient.Conn, count int) string {
	l.t.Helper()
	dir := fmt.Sprint("/services/batch", len(l.dirs))
	l.dirs = append(l.dirs, dir)
	ops := []tiers.Op{{Kind: tiers.OpCreate, Path: dir}}
	for i := range count {
		path := fmt.Sprint(dir, "/", i)
		ops = append(ops, tiers.Op{Kind: tiers.OpCreate, Path: path, Data: dataOf(path)})
		l.pending = append(l.pending, path)
	}
	l.mustApply(conn, ops)
	return dir
}

// delete deletes some of the replicated znodes.
func (l *ledger) delete(conn *zkclient.Conn, count int) {
	l.t.Helper()
	var ops []tiers.Op
	for _, path := range slices.Sorted(maps.Keys(l.replicated))[:count] {
		ops = append(ops, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
		delete(l.replicated, path)
		l.deleted[path] = true
	}
	l.mustApply(conn, ops)
}

// mustApply pipelines operations that must succeed.
func (l *ledger) mustApply(conn *zkclient.Conn, ops []tiers.Op) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), waitTimeout)
	defer cancel()
	tier := &connTier{conn: conn}
	for window := range slices.Chunk(ops, 500) {
		var results []*tiers.Pending
		for _, op := range window {
			results = append(results, tier.Submit(ctx, tiers.Txn{Ops: []tiers.Op{op}}))
		}
		for i, result := range results {
			if _, err := result.Wait(ctx); err != nil {
				l.t.Fatalf("%v %s: %v", window[i].Kind, window[i].Path, err)
			}
		}
	}
}

// observe waits until a second member lists some znodes of a batch, and records them as replicated.
func (l *ledger) observe(conn *zkclient.Conn, dir string) {
	l.t.Helper()
	until(l.t, "a second member lists children of "+dir, func() error {
		listed, err := l.list(conn, dir)
		if err == nil && len(listed) == 0 {
			err = fmt.Errorf("%s has no children", dir)
		}
		maps.Copy(l.replicated, listed)
		return err
	})
}

// list returns the paths of the children of the given parents, which need not exist.
func (l *ledger) list(conn *zkclient.Conn, dirs ...string) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(l.t.Context(), waitTimeout)
	defer cancel()
	listed := make(map[string]bool)
	for _, dir := range dirs {
		r := conn.Do(ctx, jute.NodeOp{Op: jute.OpGetChildren, Path: dir})
		if r.Err == nil && r.Code == jute.CodeNoNode {
			continue
		}
		if !r.OK() {
			return nil, fmt.Errorf("getChildren(%s) = %v, want success", dir, &r)
		}
		for _, name := range jute.NewDecoder(r.Body).Strings() {
			listed[dir+"/"+name] = true
		}
	}
	return listed, nil
}

// awaitAgreement waits until all members list the same znodes, including the replicated and the
// pending ones, and none of the deleted ones. All those znodes are then replicated.
func (l *ledger) awaitAgreement(c *cluster, step string) {
	l.t.Helper()
	var conns []*zkclient.Conn
	for _, m := range c.members {
		conn := m.mustConnect()
		defer conn.Close()
		conns = append(conns, conn)
	}
	required := slices.AppendSeq(l.pending, maps.Keys(l.replicated))

	var agreed map[string]bool
	until(l.t, "the members agree "+step, func() error {
		for i, conn := range conns {
			listed, err := l.list(conn, l.dirs...)
			if err != nil {
				return err
			}
			name := c.members[i].Name
			if lost := slices.IndexFunc(required, func(path string) bool { return !listed[path] }); lost >= 0 {
				return fmt.Errorf("%s lacks %s, and lists %d znodes, want at least %d",
					name, required[lost], len(listed), len(l.replicated))
			}
			for path := range l.deleted {
				if listed[path] {
					return fmt.Errorf("%s lists the deleted znode %s", name, path)
				}
			}
			if i > 0 && !maps.Equal(listed, agreed) {
				return fmt.Errorf("%s lists %d znodes, want the same %d as %s",
					name, len(listed), len(agreed), c.members[0].Name)
			}
			agreed = listed
		}
		return nil
	})
	l.replicated = agreed
	l.pending = nil
	l.t.Logf("%s, all members list %d znodes", step, len(agreed))
}

// checkData reads every replicated znode at every member.
func (l *ledger) checkData(c *cluster) {
	ctx, cancel := context.WithTimeout(l.t.Context(), waitTimeout)
	defer cancel()
	for _, m := range c.members {
		conn := m.mustConnect()
		defer conn.Close()
		tier := &connTier{conn: conn}
		for paths := range slices.Chunk(slices.Collect(maps.Keys(l.replicated)), 500) {
			var results []*tiers.Pending
			for _, path := range paths {
				results = append(results, tier.Follow(ctx, tiers.Query{Path: path, Want: tiers.WantData}, nil))
			}
			for i, result := range results {
				r, err := result.Wait(ctx)
				if want := dataOf(paths[i]); err != nil || !slices.Equal(r.View.Data, want) {
					l.t.Fatalf("getData(%s) at %s = %x, %v; want %x", paths[i], m.Name, r.View.Data, err, want)
				}
			}
		}
	}
}

// dataOf returns the data of a znode. It does not compress, so that a sync has many pages.
func dataOf(path string) []byte {
	r := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(path))), 0))
	data := make([]byte, 200)
	for i := range data {
		data[i] = byte(r.Uint32())
	}
	return data
}

// mustConnect opens a session at the member, which the caller must close.
func (m *member) mustConnect() (conn *zkclient.Conn) {
	m.t.Helper()
	until(m.t, m.Name+" accepts a session", func() (err error) {
		ctx, cancel := context.WithTimeout(m.t.Context(), 8*time.Second)
		defer cancel()
		conn, err = m.connect(ctx, zkclient.Session{Timeout: 10 * time.Second})
		return err
	})
	return conn
}

func (m *member) restart() {
	m.t.Helper()
	if err := m.Start(); err != nil {
		m.t.Fatalf("start %s: %v", m.Name, err)
	}
}

func (m *member) kill() {
	m.t.Helper()
	if err := m.stop(syscall.SIGKILL); err != nil {
		m.t.Fatalf("kill %s: %v", m.Name, err)
	}
}

func (m *member) partition(on bool) {
	m.t.Helper()
	if err := m.net.cut(m.i, on); err != nil {
		m.t.Fatalf("change the link of %s: %v", m.Name, err)
	}
}

// throttle limits the traffic to the member; see netns.Host.Throttle.
func (m *member) throttle(rate string) {
	m.t.Helper()
	if err := m.net.hosts[m.i].Throttle(rate); err != nil {
		m.t.Fatalf("throttle the link of %s: %v", m.Name, err)
	}
}
