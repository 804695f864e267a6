package coord

import (
	"archive/tar"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// releasedState is the expected content of a data directory that a release wrote. Each folder of
// testdata/released holds the directory as one.tar.gz and this state as one.json.
type releasedState struct {
	Next     map[string]string // by prefix, the path of the next sequential create
	Zxid     tiers.Zxid
	Tree     map[string]releasedZnode
	Sessions []struct {
		ID         tiers.SessionID
		Password   []byte
		Ephemerals []string
	}
}

type releasedZnode struct {
	Data *string // base64; nil for null data
	ACL  [][]any // permissions, scheme and ID; empty if the tier stored none
	Stat struct {
		Czxid, Mzxid, Pzxid         tiers.Zxid
		Ctime, Mtime                int64
		Version, Cversion, Aversion int32
		Length, Children            int32
		Owner                       tiers.SessionID
	}
}

// The data directory of every release opens with its znodes, ACLs, Stats, sessions and counters
// intact. It also reopens after the current version has written to it.
func TestDataDirectoriesOfEarlierReleasesOpenIntact(t *testing.T) {
	archives, err := filepath.Glob("testdata/released/*/one.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("found no archives in testdata/released: %v", err)
	}
	for _, archive := range archives {
		t.Run(filepath.Base(filepath.Dir(archive)), func(t *testing.T) {
			t.Parallel()
			b, err := os.ReadFile(strings.TrimSuffix(archive, "tar.gz") + "json")
			if err != nil {
				t.Fatal(err)
			}
			var want releasedState
			if err := json.Unmarshal(b, &want); err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			unpack(t, archive, dir)
			tree := want.Tree
			for start := range 3 {
				n := openNode(t, Config{
					Name: "one", Dir: filepath.Join(dir, "one", "one"), Bind: "127.0.0.1:0",
					MaxSessionTimeout: time.Hour, EnforceQuota: true, Heartbeat: time.Second,
				})
				ready(t, n)
				for _, s := range want.Sessions {
					checkSession(t, n, s.ID, s.Password, s.Ephemerals)
				}
				now := readTree(t, n)
				compareTrees(t, start, tree, now)
				if start == 0 {
					checkWritesAfterOpen(t, n, &want)
					tree = readTree(t, n)
				}
				if err := n.Close(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// unpack extracts an archive into dir, and dates its files one year back.
func unpack(t *testing.T, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	long := time.Now().AddDate(-1, 0, 0)
	for files := tar.NewReader(z); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(name, 0o700)
		} else {
			var b []byte
			if b, err = io.ReadAll(files); err == nil {
				err = errors.Join(os.WriteFile(name, b, 0o600), os.Chtimes(name, long, long))
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func checkSession(t *testing.T, n *Node, id tiers.SessionID, password []byte, owns []string) {
	t.Helper()
	if _, err := n.Sessions().Attach(t.Context(), id, password, time.Hour,
		func(error) {}); err != nil {
		t.Errorf("Attach of session %v: %v", id, err)
		return
	}
	v, err := n.Tier().Read(t.Context(), tiers.Query{Want: tiers.WantEphemerals, Session: id})
	slices.Sort(v.Children)
	if err != nil || !slices.Equal(v.Children, owns) {
		t.Errorf("ephemerals of session %v = %q, %v, want %q", id, v.Children, err, owns)
	}
}

// readTree reads the whole tree as the super user.
func readTree(t *testing.T, n *Node) map[string]releasedZnode {
	t.Helper()
	tree := make(map[string]releasedZnode)
	var walk func(string)
	read := func(p string, w tiers.Want) tiers.View {
		v, err := n.Tier().Read(t.Context(), tiers.Query{Path: p, Want: w,
			Caller: super, Fresh: true})
		if err != nil {
			t.Fatalf("read %s: %v", p, err)
		}
		return v
	}
	walk = func(p string) {
		if p == "/zookeeper/config" {
			return // its addresses differ between runs
		}
		var z releasedZnode
		v := read(p, tiers.WantData)
		if v.Data != nil {
			text := base64.StdEncoding.EncodeToString(v.Data)
			z.Data = &text
		}
		s := v.Stat
		z.Stat.Czxid, z.Stat.Mzxid, z.Stat.Pzxid, z.Stat.Ctime, z.Stat.Mtime = s.Czxid, s.Mzxid,
			s.Pzxid, s.Ctime, s.Mtime
		z.Stat.Version, z.Stat.Cversion, z.Stat.Aversion = s.Version, s.Cversion, s.Aversion
		z.Stat.Length, z.Stat.Children, z.Stat.Owner = s.DataLength, s.NumChildren, s.EphemeralOwner
		if !strings.HasPrefix(p, "/services") {
			for _, a := range read(p, tiers.WantACL).ACL {
				z.ACL = append(z.ACL, []any{float64(a.Perms), a.Who.Scheme, a.Who.ID})
			}
		}
		tree[p] = z
		for _, name := range read(p, tiers.WantChildren).Children {
			walk(path.Join(p, name))
		}
	}
	walk("/")
	return tree
}

func compareTrees(t *testing.T, start int, want, got map[string]releasedZnode) {
	t.Helper()
	for p, z := range want {
		now, is := got[p]
		if strings.HasPrefix(p, "/services") { // eventual zxids change with each start
			now.Stat.Czxid, now.Stat.Mzxid, now.Stat.Pzxid, now.Stat.Cversion = z.Stat.Czxid,
				z.Stat.Mzxid, z.Stat.Pzxid, z.Stat.Cversion
		}
		if len(z.ACL) == 0 {
			z.ACL = nil
		}
		if !is || !reflect.DeepEqual(now, z) {
			was, _ := json.Marshal(z)
			is, _ := json.Marshal(now)
			t.Errorf("start %d: %s differs:\nwant %s\ngot  %s", start, p, was, is)
		}
	}
	for p := range got {
		if _, was := want[p]; !was {
			t.Errorf("start %d: unexpected znode %s", start, p)
		}
	}
}

// checkWritesAfterOpen checks that sequence numbers and zxids continue, and that the stored quotas
// and ACLs are enforced.
func checkWritesAfterOpen(t *testing.T, n *Node, want *releasedState) {
	t.Helper()
	for prefix, next := range want.Next {
		r, err := tiers.Do(t.Context(), n.Tier(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: prefix, Mode: tiers.PersistentSequential,
				ACL: tiers.OpenACL},
		}})
		if err != nil || r.Results[0].Path != next || r.Zxid <= want.Zxid {
			t.Errorf("create %s = %+v, %v, want %s with a zxid above %v", prefix, r, err,
				next, want.Zxid)
		}
	}
	_, err := tiers.Do(t.Context(), n.Tier(), tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: "/app/big", Data: make([]byte, 100001), ACL: tiers.OpenACL},
	}})
	if !errors.Is(err, tiers.ErrQuotaExceeded) {
		t.Errorf("create beyond the quota of /app = %v, want ErrQuotaExceeded", err)
	}
	if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/acl/joe",
		Want: tiers.WantData}); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("anonymous Read(/acl/joe) = %v, want ErrNoAuth", err)
	}
}
