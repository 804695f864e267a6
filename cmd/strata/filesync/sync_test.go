package filesync_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/filesync"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// lab is a tree in memory, and a folder.
type lab struct {
	*memtier.Tier
	t   *testing.T
	dir string
}

type tree struct{ tier tiers.Tier }

func (t tree) Tier() tiers.Tier { return t.tier }

func newLab(t *testing.T) *lab {
	t.Parallel()
	l := &lab{memtier.New(memtier.Options{}), t, t.TempDir()}
	t.Cleanup(l.Close)
	return l
}

func (l *lab) file(name string) string { return filepath.Join(l.dir, name) }

func (l *lab) put(path, value string) {
	l.t.Helper()
	if _, err := data.Put(l.t.Context(), tree{l.Tier}, path, []byte(value)); err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) write(name, text string) {
	l.t.Helper()
	if err := os.WriteFile(l.file(name), []byte(text), 0o600); err != nil {
		l.t.Fatal(err)
	}
}

// has checks that the folder has these files, and nothing else. A file is NAME=CONTENT.
func (l *lab) has(want ...string) {
	l.t.Helper()
	var got []string
	entries, err := os.ReadDir(l.dir)
	if err != nil {
		l.t.Fatal(err)
	}
	for _, e := range entries {
		text, err := os.ReadFile(l.file(e.Name()))
		if err != nil {
			l.t.Fatal(err)
		}
		got = append(got, e.Name()+"="+string(text))
	}
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		l.t.Errorf("there is %q, want %q", got, want)
	}
}

// sync runs a new Syncer once, as a new process does.
func (l *lab) sync(c filesync.Config) error {
	l.t.Helper()
	c.Tree, c.Output = tree{l.Tier}, l.t.Output()
	for i := range c.Targets {
		if !filepath.IsAbs(c.Targets[i].File) {
			c.Targets[i].File = l.file(c.Targets[i].File)
		}
	}
	s, err := filesync.New(c)
	if err != nil {
		return err
	}
	_, err = s.Sync(l.t.Context())
	return err
}

func (l *lab) fails(err error, want string) {
	l.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		l.t.Errorf("%v, want %q", err, want)
	}
}

func one(path, file string) []filesync.Target {
	return []filesync.Target{{Path: path, File: file}}
}

func TestFileIsReplacedAndKeepsItsMode(t *testing.T) {
	l := newLab(t)
	l.put("/config/a", "1\n")
	l.write("a", "0")
	if err := os.Symlink("a", l.file("link")); err != nil {
		t.Fatal(err)
	}
	if err := l.sync(filesync.Config{Targets: one("/config/a", "link")}); err != nil {
		t.Fatal(err)
	}
	info, err := os.Lstat(l.file("a"))
	if err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	if err := l.sync(filesync.Config{Targets: one("/config/a", "a"), Mode: 0o640}); err != nil {
		t.Fatal(err)
	}
	if info, err = os.Lstat(l.file("a")); err != nil || info.Mode() != 0o640 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	if info, err = os.Lstat(l.file("link")); err != nil || info.Mode()&fs.ModeSymlink == 0 {
		t.Errorf("the link is gone: %v, %v", info, err)
	}
	l.has("a=1\n", "link=1\n")
}

func TestWhatFailsLeavesTheOldFiles(t *testing.T) {
	l := newLab(t)
	l.put("/config/a", "new a")
	l.put("/config/b", "new b")
	l.put("/config/empty", "")
	l.write("a", "old a")
	both := func(second string) []filesync.Target {
		return []filesync.Target{{Path: "/config/a", File: "a"}, {Path: second, File: "b"}}
	}
	for want, c := range map[string]filesync.Config{
		"does not exist": {Targets: both("/config/none")},
		"empty":          {Targets: both("/config/empty")},
		"check failed":   {Targets: both("/config/b"), Check: `grep -q "new a" "$STRATA_FILE"`},
		"previous files restored: reload failed: grep": {Targets: both("/config/b"),
			Exec: `grep -q "new b" "` + l.file("b") + `" && grep -q old "` + l.file("a") + `"`},
		"invalid PID":    {Targets: both("/config/b"), Signal: "HUP", PIDFile: "/dev/null"},
		"unknown signal": {Targets: both("/config/b"), Signal: "HUB", PIDFile: "/dev/null"},
		"more than once": {Targets: append(both("/config/b"), both("/config/b")...)},
		"unexpected":     {Targets: both("/config/b"), Render: true},
	} {
		if want == "unexpected" {
			l.put("/config/b", "{{ if }")
		}
		l.fails(l.sync(c), want)
		if c.Exec != "" || want == "invalid PID" { // the reload fails with the old files too
			l.has(".a.strata-reload=", ".b.strata-reload=", "a=old a")
			l.remove(".a.strata-reload")
			l.remove(".b.strata-reload")
		}
		l.has("a=old a")
	}
}

// A process that ends between a change and its command leaves the work to the next one.
func TestNextProcessBeginsAgain(t *testing.T) {
	l := newLab(t)
	l.put("/config/a", "new")
	l.put("/config/b", "new")
	l.write("a", "new")
	l.write(".a.strata-old", "old")
	l.write("b", "new")
	l.write(".b.strata-none", "")
	c := filesync.Config{Targets: append(one("/config/a", "a"), one("/config/b", "b")...),
		Exec: `printf "$STRATA_FILES" > "` + l.file("told") + `"`}
	if err := l.sync(c); err != nil {
		t.Fatal(err)
	}
	l.has("a=new", "b=new", "told="+l.file("a")+"\n"+l.file("b"))
}

func TestTemplates(t *testing.T) {
	l := newLab(t)
	l.put("/config/limits", "max: 5\n")
	l.put("/services/api/1", `{"id":"1","addr":"10.0.0.1:80","meta":{"zone":"b"}}`)
	l.put("/services/api/2", `{"id":"2","addr":"10.0.0.2:80"}`)
	templates := t.TempDir()
	source := filepath.Join(templates, "x.tmpl")
	text := `{{ range services "/services/api" }}server {{ .Addr }};{{ end }}
max {{ (value "/config/limits" | fromYaml).max }} {{ children "/config" | join "," }} {{ exists "/config/x" }}
`
	if err := os.WriteFile(source, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c := filesync.Config{Targets: []filesync.Target{{Template: source, File: "x"}}}
	if err := l.sync(c); err != nil {
		t.Fatal(err)
	}
	l.has("x=server 10.0.0.1:80;server 10.0.0.2:80;\nmax 5 limits false\n")
	if err := os.WriteFile(source, []byte(`{{ fail "no instances" }}`), 0o600); err != nil {
		t.Fatal(err)
	}
	l.fails(l.sync(c), "no instances")
	l.has("x=server 10.0.0.1:80;server 10.0.0.2:80;\nmax 5 limits false\n")
}

func TestDiffChangesNothing(t *testing.T) {
	l := newLab(t)
	l.put("/config/a", "1\n2\n")
	l.write("a", "1\n")
	s, err := filesync.New(filesync.Config{Tree: tree{l.Tier}, Targets: one("/config/a", l.file("a"))})
	if err != nil {
		t.Fatal(err)
	}
	diff, err := s.Diff(t.Context())
	if err != nil || !strings.Contains(diff, "\n+2\n") || !strings.Contains(diff, l.file("a")) {
		t.Errorf("%s\n%v", diff, err)
	}
	l.has("a=1\n")
}

// The files follow while members die, and stay without a majority.
func TestFollowOutlivesMembers(t *testing.T) {
	t.Parallel()
	disks, dir := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1)
		addrs := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		nodes := make(map[string]*coord.Node)
		for i, addr := range addrs {
			name := fmt.Sprint("m", i)
			n, err := coord.Open(t.Context(), coord.Config{Name: name, Dir: filepath.Join(disks, name),
				Bind: addr, Join: addrs, BootstrapExpect: 3, Network: network.Host(addr[:8])})
			if err != nil {
				t.Fatal(err)
			}
			defer n.Close()
			nodes[name] = n
		}
		a, err := agent.Open(t.Context(), agent.Config{Members: addrs, Network: network.Host("10.0.1.1")})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { <-time.After(time.Minute) }() // memberlist does not wait for its last probe
		defer a.Close()
		file := filepath.Join(dir, "a")
		s, err := filesync.New(filesync.Config{Tree: a, Targets: one("/config/a", file)})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		changed, failed := make(chan string, 10), make(chan error, 100)
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.Follow(ctx, func(files []string, err error) {
				switch {
				case err != nil:
					failed <- err
					return
				case len(files) == 0: // all is well again
					return
				}
				text, err := os.ReadFile(file)
				if err != nil {
					t.Error(err)
				}
				changed <- string(text)
			})
		}()
		if err := <-failed; !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("before there is a value: %v", err)
		}
		kill := func() {
			name := a.Member()
			network.Down(addrs[name[1]-'0'][:8])
			if err := nodes[name].Abort(); err != nil {
				t.Error(err)
			}
			delete(nodes, name)
		}
		for _, value := range []string{"first", "second"} {
			for _, n := range nodes {
				if _, err := data.Put(t.Context(), n, "/config/a", []byte(value)); err != nil {
					t.Fatal(err)
				}
				break
			}
			if got := <-changed; got != value {
				t.Errorf("the file says %q, want %q", got, value)
			}
			kill()
		}
		for len(failed) > 0 {
			<-failed
		}
		<-time.After(2 * time.Minute)
		if text, err := os.ReadFile(file); err != nil || string(text) != "second" {
			t.Errorf("without a majority: %q, %v", text, err)
		}
		stop()
		<-done
	})
}

// grown is a cluster's tree from level 1 on: it takes large values.
type grown struct{ tiers.Tier }

func (g grown) Contract(path string) tiers.Contract {
	c := g.Tier.Contract(path)
	c.Linearizable = c.Linearizable && !tiers.AtOrBelow(path, tiers.OwnPath)
	return c
}

func (l *lab) putLarge(value []byte) {
	l.t.Helper()
	if _, err := large.Put(l.t.Context(), grown{l.Tier}, large.Write{
		Path: "/config/a", Value: value, Version: tiers.AnyVersion,
	}); err != nil {
		l.t.Fatal(err)
	}
}

func TestLargeValues(t *testing.T) {
	l := newLab(t)
	value := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	l.putLarge(value)
	same := func(file string) {
		t.Helper()
		if got, err := os.ReadFile(l.file(file)); err != nil || !bytes.Equal(got, value) {
			t.Errorf("%s has %d bytes, want %d; %v", file, len(got), len(value), err)
		}
	}
	sync := filesync.Config{Targets: one("/config/a", "a"), Exec: "echo run >> " + l.file("log")}
	for range 2 { // the second time there is nothing to do
		if err := l.sync(sync); err != nil {
			t.Fatal(err)
		}
		same("a")
	}
	value[len(value)/2]++
	l.putLarge(value)
	sync.Exec = "false"
	l.fails(l.sync(sync), "previous files restored")
	value[len(value)/2]--
	same("a")
	value[len(value)/2]++
	sync.Exec = "echo run >> " + l.file("log")
	if err := l.sync(sync); err != nil {
		t.Fatal(err)
	}
	same("a")
	if log, err := os.ReadFile(l.file("log")); string(log) != "run\nrun\n" {
		t.Errorf("%q, %v", log, err)
	}
	l.write("t", `{{ len (value "/config/a") }}`)
	if err := l.sync(filesync.Config{Targets: []filesync.Target{{Template: l.file("t"), File: "b"}}}); err != nil {
		t.Fatal(err)
	}
	if n, err := os.ReadFile(l.file("b")); string(n) != "1048576" {
		t.Errorf("a template has %s bytes, %v", n, err)
	}
}
