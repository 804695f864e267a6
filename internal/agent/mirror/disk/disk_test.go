package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
)

var testCluster = Cluster{
	Name: "one", Who: "web", Members: []string{"a:1", "b:1"},
	Contracts: map[string]tiers.Contract{
		"/":       {Tier: "strong", Linearizable: true},
		"/config": {Tier: "readonly", MaxStaleness: time.Minute, ReplicatedZxids: true},
	},
}

// openDisk opens dir for the given identity and members, and returns the disk's log.
func openDisk(t *testing.T, dir, identity string, members ...string) (d *Disk, log *bytes.Buffer) {
	t.Helper()
	log = new(bytes.Buffer)
	d, err := Open(Config{
		Dir: dir, Who: func() string { return identity }, Members: members,
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d, log
}

func newTestCopy(path string, znodes int) *Copy {
	c := &Copy{Cluster: "one", Who: "web", Replicated: true, Whole: true,
		Path: path, Sum: 7, From: tiers.Position("here"), Zxid: 9, Age: time.Hour}
	for i := range znodes {
		z := &tiers.Change{Path: fmt.Sprintf("%s/%d", path, i), Data: []byte("data"),
			ACL: tiers.OpenACL}
		z.Stat = tiers.Stat{Czxid: 1, Mzxid: 2, Pzxid: 3, Ctime: 4, Mtime: 5, Version: 6,
			Cversion: 7,
			Aversion: 8, EphemeralOwner: 9, DataLength: 4, NumChildren: 10}
		c.Znodes = append(c.Znodes, z)
	}
	if znodes > 0 {
		c.Znodes[0].ACL = []tiers.ACL{{Perms: tiers.PermRead,
			Who: tiers.Identity{Scheme: "x509", ID: "CN=web"}}}
	}
	return c
}

func save(t *testing.T, d *Disk, is *Cluster, copies ...*Copy) {
	t.Helper()
	if _, err := d.Meet(is); err != nil {
		t.Fatal(err)
	}
	for _, c := range copies {
		if _, err := d.Save(c); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := d.Index(nil); err != nil {
		t.Fatal(err)
	}
}

func TestSavedCachesAreLoadedAfterRestart(t *testing.T) {
	dir := t.TempDir()
	d, _ := openDisk(t, dir, "web", "a:1")
	if d.Contracts() != nil || d.Load("/config", 1<<20) != nil {
		t.Error("an empty directory returned contracts or a cache")
	}
	big := newTestCopy("/big", 5000) // spans several blocks
	save(t, d, &testCluster, newTestCopy("/config", 3), big, newTestCopy("/none", 0))
	if changed, err := d.Meet(&testCluster); changed || err != nil {
		t.Errorf("Meet(same cluster) reported a change or failed: %v", err)
	}
	other, log := openDisk(t, dir, "web", "a:1")
	if _, err := other.Save(big); err == nil || !strings.Contains(log.String(), "another process") {
		t.Errorf("Save() by a second process = %v, log: %s; want an error and a logged lock conflict",
			err, log)
	}
	d.Close()
	for _, want := range []*Copy{newTestCopy("/config", 3), newTestCopy("/none", 0), big} {
		got := other.Load(want.Path, 1<<20)
		if got == nil || got.Age < want.Age || got.Age > want.Age+time.Minute {
			t.Fatalf("Load(%s) = %+v, want an age of about 1h", want.Path, got)
		}
		if got.Age = want.Age; !reflect.DeepEqual(got, want) {
			t.Errorf("Load() = %+v, want %+v", got, want)
		}
	}
	if other.Load("/big", 1000) != nil {
		t.Error("Load returned a cache above the size limit")
	}
	if !reflect.DeepEqual(other.Contracts(), testCluster.Contracts) || !other.Vouches("one") ||
		other.Vouches("two") {
		t.Errorf("Contracts() = %+v, want those of cluster one, and only that cluster trusted",
			other.Contracts())
	}
	// The index advances the position of a cache whose checksum is unchanged.
	later := Point{Path: "/config", Sum: 7, From: tiers.Position("there"), Zxid: 20,
		Age: time.Millisecond}
	if _, err := other.Index([]Point{later, {Path: "/big", Sum: 8}}); err != nil {
		t.Fatal(err) // the first process has released the lock
	}
	other.Close()
	third, _ := openDisk(t, dir, "web", "b:1")
	if c := third.Load("/config", 1<<20); string(c.From) != "there" || c.Zxid != 20 ||
		c.Age >= time.Hour {
		t.Errorf("Point = %+v, want the position from the index", c.Point)
	}
	if c := third.Load("/big", 1<<20); string(c.From) != "here" {
		t.Errorf("Point = %+v, want the saved position, since the checksum in the index differs",
			c.Point)
	}
	if path, ok := third.Latest([]string{"/a", "/big", "/config"}); path != "/big" || !ok {
		t.Errorf("Latest() = %q, %v; want /big, true", path, ok)
	}
	if err := third.Prune([]string{"/config"}, 1000); err != nil ||
		third.Load("/big", 1<<20) != nil ||
		third.Load("/config", 1<<20) == nil || third.Load("/none", 1<<20) == nil {
		t.Errorf("Prune() = %v, want nil and only /big removed", err)
	}
	err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if info, _ := e.Info(); err == nil && !e.IsDir() && !platform.HasMode(info, 0o600) {
			t.Errorf("%s has mode %v, want 0600", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestStateOfOtherIdentityOrClusterIsNotTrusted(t *testing.T) {
	dir := t.TempDir()
	d, _ := openDisk(t, dir, "web", "a:1")
	save(t, d, &testCluster, newTestCopy("/config", 3))
	d.Close()
	for _, tt := range []struct {
		identity, member string
		loads            bool
	}{{"db", "a:1", false}, {"web", "c:1", true}} {
		d, _ = openDisk(t, dir, tt.identity, tt.member)
		if d.Contracts() != nil || d.Vouches("one") ||
			(d.Load("/config", 1<<20) != nil) != tt.loads {
			t.Errorf("%+v: Contracts() = %v, want nil, no trusted cluster, and Load as specified",
				tt, d.Contracts())
		}
		d.Close()
	}
	d, log := openDisk(t, dir, "web", "c:1")
	two := testCluster
	two.Name = "two"
	save(t, d, &two)
	if d.Load("/config", 1<<20) != nil || !strings.Contains(log.String(), "set aside") {
		t.Errorf("the previous cluster's cache was not set aside; log: %s", log)
	}
	if _, err := d.Save(newTestCopy("/config", 1)); err == nil {
		t.Error("Save accepted a cache of the previous cluster")
	}
}

// Any flipped byte or truncation causes a file to be set aside. The other files remain usable.
func TestCorruptFileIsSetAside(t *testing.T) {
	dir := t.TempDir()
	d, _ := openDisk(t, dir, "web", "a:1")
	save(t, d, &testCluster, newTestCopy("/config", 2), newTestCopy("/other", 1))
	d.Close()
	for _, name := range []string{nameOf("/config"), indexFile} {
		path := filepath.Join(dir, Folder, name)
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		corrupt := [][]byte{append(bytes.Clone(whole), 0)}
		for i := range whole {
			if i%9 == 0 {
				corrupt = append(corrupt, whole[:i])
			}
			text := bytes.Clone(whole)
			text[i] ^= byte(1 + i%255)
			corrupt = append(corrupt, text)
		}
		for i, text := range corrupt {
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
			d, log := openDisk(t, dir, "web", "a:1")
			c := d.Load("/config", 1<<20)
			if (c != nil) != (name == indexFile) || d.Load("/other", 1<<20) == nil ||
				d.Contracts() == nil ||
				!strings.Contains(log.String(), "set aside") {
				t.Fatalf("%s, corruption %d: Load() = %+v, log: %s; want only that file set aside",
					name, i, c, log)
			}
			d.Close()
		}
		if err := os.WriteFile(path, whole, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// Only the process that holds the lock may remove temporary files.
func TestOpenRemovesAbandonedTemporaryFiles(t *testing.T) {
	dir := t.TempDir()
	owner, _ := openDisk(t, dir, "web", "a:1")
	temp := filepath.Join(dir, Folder, nameOf("/config")+".123"+tempSuffix)
	if err := os.WriteFile(temp, []byte("partial"), 0o600); err != nil {
		t.Fatal(err)
	}
	openDisk(t, dir, "web", "a:1")
	if _, err := os.Stat(temp); err != nil {
		t.Errorf("a second process removed the owner's temporary file: %v", err)
	}
	owner.Close()
	openDisk(t, dir, "web", "a:1")
	if _, err := os.Stat(temp); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the abandoned temporary file was not removed: %v", err)
	}
}

func TestLoadSharesEqualACLs(t *testing.T) {
	d, _ := openDisk(t, t.TempDir(), "web", "a:1")
	c := newTestCopy("/config", 2)
	c.Znodes[1].ACL = c.Znodes[0].ACL
	save(t, d, &testCluster, c)
	if got := d.Load("/config", 1<<20).Znodes; &got[0].ACL[0] != &got[1].ACL[0] {
		t.Error("Load() returned two copies of an ACL, want one")
	}
}

func TestLoggerIsOptional(t *testing.T) {
	dir := t.TempDir()
	openDisk(t, dir, "web") // holds the lock, about which the next Open warns
	d, err := Open(Config{Dir: dir, Who: func() string { return "web" }})
	if err != nil {
		t.Fatal(err)
	}
	d.Close()
}
