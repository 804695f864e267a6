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

	"github.com/strata-coord/strata/tiers"
)

var here = Cluster{
	Name: "one", Who: "web", Members: []string{"a:1", "b:1"},
	Contracts: map[string]tiers.Contract{
		"/":       {Tier: "strong", Linearizable: true},
		"/config": {Tier: "readonly", MaxStaleness: time.Minute, ReplicatedZxids: true},
	},
}

// start is a start of a program that keeps its state in dir. Its log is in log.
func start(t *testing.T, dir, who string, members ...string) (d *Disk, log *bytes.Buffer) {
	t.Helper()
	log = new(bytes.Buffer)
	d, err := Open(Config{
		Dir: dir, Who: func() string { return who }, Members: members,
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d, log
}

func copyOf(path string, znodes int) *Copy {
	c := &Copy{Cluster: "one", Who: "web", Replicated: true, Whole: true, Point: Point{
		Path: path, Sum: 7, From: tiers.Position("here"), Zxid: 9, Age: time.Hour,
	}}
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

func TestNextStart(t *testing.T) {
	dir := t.TempDir()
	d, _ := start(t, dir, "web", "a:1")
	if d.Contracts() != nil || d.Load("/config", 1<<20) != nil {
		t.Error("an empty folder has something")
	}
	big := copyOf("/big", 5000) // of several blocks
	save(t, d, &here, copyOf("/config", 3), big, copyOf("/none", 0))
	if news, err := d.Meet(&here); news || err != nil {
		t.Errorf("the same cluster is news: %v", err)
	}
	other, log := start(t, dir, "web", "a:1")
	if _, err := other.Save(big); err == nil || !strings.Contains(log.String(), "another process") {
		t.Errorf("two write at once: %v, %s", err, log)
	}
	d.Close()
	for _, want := range []*Copy{copyOf("/config", 3), copyOf("/none", 0), big} {
		got := other.Load(want.Path, 1<<20)
		if got == nil || got.Age < want.Age || got.Age > want.Age+time.Minute {
			t.Fatalf("%s: %+v", want.Path, got)
		}
		if got.Age = want.Age; !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	if other.Load("/big", 1000) != nil {
		t.Error("a copy is larger than asked for")
	}
	if !reflect.DeepEqual(other.Contracts(), here.Contracts) || !other.Vouches("one") ||
		other.Vouches("two") {
		t.Errorf("contracts %+v", other.Contracts())
	}
	// Where nothing has changed, the index says how far a copy has come.
	later := Point{Path: "/config", Sum: 7, From: tiers.Position("there"), Zxid: 20,
		Age: time.Millisecond}
	if _, err := other.Index([]Point{later, {Path: "/big", Sum: 8}}); err != nil {
		t.Fatal(err) // the first one has ended
	}
	other.Close()
	third, _ := start(t, dir, "web", "b:1")
	if c := third.Load("/config", 1<<20); string(c.From) != "there" || c.Zxid != 20 ||
		c.Age >= time.Hour {
		t.Errorf("%+v", c.Point)
	}
	if c := third.Load("/big", 1<<20); string(c.From) != "here" {
		t.Errorf("it has come from another state: %+v", c.Point)
	}
	if path, ok := third.Latest([]string{"/a", "/big", "/config"}); path != "/big" || !ok {
		t.Error(path, ok)
	}
	if err := third.Prune([]string{"/config"}, 1000); err != nil ||
		third.Load("/big", 1<<20) != nil ||
		third.Load("/config", 1<<20) == nil || third.Load("/none", 1<<20) == nil {
		t.Errorf("after the room has become less: %v", err)
	}
	err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if info, _ := e.Info(); err == nil && !e.IsDir() && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// State of others is not taken for one's own, and goes when there is own state.
func TestOthers(t *testing.T) {
	dir := t.TempDir()
	d, _ := start(t, dir, "web", "a:1")
	save(t, d, &here, copyOf("/config", 3))
	d.Close()
	for _, tt := range []struct {
		who, member string
		loads       bool
	}{{"db", "a:1", false}, {"web", "c:1", true}} {
		d, _ = start(t, dir, tt.who, tt.member)
		if d.Contracts() != nil || d.Vouches("one") ||
			(d.Load("/config", 1<<20) != nil) != tt.loads {
			t.Errorf("%+v: contracts %v", tt, d.Contracts())
		}
		d.Close()
	}
	d, log := start(t, dir, "web", "c:1")
	two := here
	two.Name = "two"
	save(t, d, &two)
	if d.Load("/config", 1<<20) != nil || !strings.Contains(log.String(), "set aside") {
		t.Errorf("another cluster: %s", log)
	}
	if _, err := d.Save(copyOf("/config", 1)); err == nil {
		t.Error("state of the first cluster is saved as that of the second")
	}
}

// Whatever byte is damaged, or wherever a file ends, it is not believed, and the others are.
func TestDamage(t *testing.T) {
	dir := t.TempDir()
	d, _ := start(t, dir, "web", "a:1")
	save(t, d, &here, copyOf("/config", 2), copyOf("/other", 1))
	d.Close()
	for _, name := range []string{nameOf("/config"), indexFile} {
		path := filepath.Join(dir, Folder, name)
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		damaged := [][]byte{append(bytes.Clone(whole), 0)}
		for i := range whole {
			if i%9 == 0 {
				damaged = append(damaged, whole[:i])
			}
			text := bytes.Clone(whole)
			text[i] ^= byte(1 + i%255)
			damaged = append(damaged, text)
		}
		for i, text := range damaged {
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
			d, log := start(t, dir, "web", "a:1")
			c := d.Load("/config", 1<<20)
			if (c != nil) != (name == indexFile) || d.Load("/other", 1<<20) == nil ||
				d.Contracts() == nil ||
				!strings.Contains(log.String(), "set aside") {
				t.Fatalf("%s, damage %d: %+v, %s", name, i, c, log)
			}
			d.Close()
		}
		if err := os.WriteFile(path, whole, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// An age is never less than it is, however the clock was set.
func TestClockThatJumped(t *testing.T) {
	const hour = int64(time.Hour)
	for _, tt := range []struct {
		then, now moment
		want      time.Duration
	}{
		{moment{Wall: 10}, moment{Wall: 10 + hour}, time.Hour},
		{moment{Wall: hour}, moment{Wall: 10}, Unknown}, // set back, and the machine was started anew
		{moment{Wall: hour, Boot: "a", Up: 5 * hour}, moment{Wall: 10, Boot: "b", Up: 6 * hour},
			Unknown},
		{moment{Wall: hour, Boot: "a", Up: 5 * hour}, moment{Wall: 10, Boot: "a", Up: 6 * hour},
			time.Hour},
		{moment{Wall: 1, Boot: "a", Up: 5 * hour}, moment{Wall: 9 * hour, Boot: "a", Up: 6 * hour},
			time.Duration(9*hour - 1)},
	} {
		if got := tt.now.since(tt.then); got != tt.want {
			t.Errorf("from %+v to %+v: %v, want %v", tt.then, tt.now, got, tt.want)
		}
	}
	now := currentMoment()
	if now.Wall == 0 || now.since(now.before(time.Hour)) != time.Hour {
		t.Errorf("%+v", now)
	}
}

// Only the process that holds the lock may remove temporary files.
func TestOpenRemovesAbandonedTemporaryFiles(t *testing.T) {
	dir := t.TempDir()
	owner, _ := start(t, dir, "web", "a:1")
	temp := filepath.Join(dir, Folder, nameOf("/config")+".123"+tempSuffix)
	if err := os.WriteFile(temp, []byte("partial"), 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, dir, "web", "a:1")
	if _, err := os.Stat(temp); err != nil {
		t.Errorf("a second process removed the owner's temporary file: %v", err)
	}
	owner.Close()
	start(t, dir, "web", "a:1")
	if _, err := os.Stat(temp); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the abandoned temporary file was not removed: %v", err)
	}
}
