package coord

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/tiers"
)

func TestSingleMemberServesAllTiersAcrossRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for start := range 2 {
		n := openNode(t, Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
		ready(t, n)
		s, err := n.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, parent := range []string{"/locks", "/services", "/config"} {
			if start == 0 && parent != "/services" {
				do(t, n.Tier(), s.ID(), create(parent, tiers.Persistent))
			}
			do(t, n.Tier(), s.ID(), create(parent+"/kept"+fmt.Sprint(start), tiers.Persistent))
			do(t, n.Tier(), s.ID(), create(parent+"/e", tiers.Ephemeral))
			v, err := n.Tier().Read(t.Context(), tiers.Query{Path: parent,
				Want: tiers.WantChildren})
			if err != nil || len(v.Children) != start+2 {
				t.Errorf("start %d: children of %s = %v, %v, want %d",
					start, parent, v.Children, err, start+2)
			}
		}
		v, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/", Want: tiers.WantChildren})
		if err != nil || strings.Join(v.Children, " ") != "config locks services zookeeper" {
			t.Errorf("children of / = %v, %v, want config, locks, services and zookeeper",
				v.Children, err)
		}
		st := n.Status()
		if !st.Ready || st.RaftState != "leader" || st.Leader != "one" || len(st.Members) != 1 ||
			st.Members[0].State != "alive" || st.Sessions.Opened != 1 {
			t.Errorf("Status() = %+v, want a ready single-member leader with 1 opened session", st)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestThreeMembersReplicateAndAdmitReplica(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testThreeMembersReplicateAndAdmitReplica)
}

func testThreeMembersReplicateAndAdmitReplica(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	s, err := ns[0].NewSession(t.Context(), 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	do(t, ns[0].Tier(), s.ID(), create("/locks", tiers.Persistent))
	do(t, ns[0].Tier(), s.ID(), create("/locks/e", tiers.Ephemeral))
	do(t, ns[0].Tier(), s.ID(), create("/services/e", tiers.Ephemeral))
	for _, n := range ns {
		if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/locks/e"}); err != nil {
			t.Error(err)
		}
		until(t, "the member has the registration", func() bool {
			_, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/services/e"})
			return err == nil
		})
	}

	// A fourth member joins as a replica.
	more := w.addNode(Config{Name: "m3", Dir: t.TempDir(),
		Join: []string{ns[0].Addr().String()}, Role: Replica, Tick: 500 * time.Millisecond})
	ready(t, more)
	if _, err := more.Tier().Read(t.Context(), tiers.Query{Path: "/locks/e"}); err != nil {
		t.Error(err)
	}

	// A session expires after its member crashes.
	if err := ns[0].Abort(); err != nil {
		t.Fatal(err)
	}
	until(t, "the crashed member's session expires", func() bool {
		_, err := ns[1].Tier().Read(t.Context(), tiers.Query{Path: "/locks/e"})
		return errors.Is(err, tiers.ErrNoNode)
	})
}

// When a member crashes, its sessions can be resumed at another member, whether or not they own
// znodes in the Raft log.
func TestSessionsFailOverAfterMemberCrash(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testSessionsFailOverAfterMemberCrash)
}

func testSessionsFailOverAfterMemberCrash(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	do(t, ns[0].Tier(), 0, create("/locks", tiers.Persistent))
	var leases []tiers.Lease
	for range 2 {
		l, err := ns[0].Sessions().Open(t.Context(), 5*time.Second, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, l)
	}
	do(t, ns[0].Tier(), leases[0].ID, create("/locks/e", tiers.Ephemeral))
	do(t, ns[0].Tier(), leases[1].ID, create("/services/e", tiers.Ephemeral))
	until(t, "another member has the registration", func() bool {
		_, err := ns[1].Tier().Read(t.Context(), tiers.Query{Path: "/services/e"})
		return err == nil
	})
	if err := ns[0].Abort(); err != nil {
		t.Fatal(err)
	}
	for i, l := range leases {
		var moved tiers.Lease
		until(t, "the session has moved", func() bool {
			var err error
			moved, err = ns[1].Sessions().Attach(t.Context(), l.ID, l.Password[:], 5*time.Second,
				func(error) {})
			if err != nil && !errors.Is(err, tiers.ErrUnavailable) {
				t.Fatalf("Attach of session %d: %v", i, err)
			}
			return err == nil
		})
		if moved.ID != l.ID || moved.Password != l.Password {
			t.Errorf("lease changed from %+v to %+v, want the same ID and password", l, moved)
		}
	}
	if _, err := ns[1].Sessions().Attach(t.Context(), leases[0].ID, make([]byte, 16),
		time.Second, nil); !errors.Is(err, tiers.ErrBadPassword) {
		t.Errorf("Attach with a wrong password = %v, want ErrBadPassword", err)
	}
	for _, path := range []string{"/locks/e", "/services/e"} {
		if _, err := ns[2].Tier().Read(t.Context(), tiers.Query{Path: path}); err != nil {
			t.Error(err)
		}
	}
}

func TestOpenRejectsUnusableDirectoryNameOrAddress(t *testing.T) {
	foreign, corrupt := t.TempDir(), t.TempDir()
	write := func(path, content string) {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(filepath.Join(foreign, "letter.txt"), "dear")
	write(filepath.Join(corrupt, datadir.MetaFile), "{")
	dir := t.TempDir()
	one := openNode(t, Config{
		Name: "one", Dir: dir, Bind: "127.0.0.1:0", Join: []string{"127.0.0.1:0"},
	})
	addr := one.Addr().String()
	for _, c := range []struct {
		cfg  Config
		want error
	}{
		{Config{Name: "two", Dir: foreign, Bind: "127.0.0.1:0"}, ErrForeignDir},
		{Config{Name: "two", Dir: corrupt, Bind: "127.0.0.1:0"}, ErrCorruptDir},
		{Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"}, ErrDirInUse},
		{Config{Name: "two", Dir: dir, Bind: "127.0.0.1:0"}, ErrOtherName},
		{Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", Join: []string{addr}},
			ErrNameTaken},
		{Config{Name: "two", Dir: t.TempDir(), Bind: addr}, nil},
	} {
		n, err := Open(t.Context(), c.cfg)
		if err == nil {
			n.Close()
			t.Errorf("Open(%+v) succeeded, want an error", c.cfg)
		} else if c.want != nil && !errors.Is(err, c.want) || !strings.Contains(err.Error(), ": ") {
			t.Errorf("Open = %v, want %v", err, c.want)
		}
	}
	if b, err := os.ReadDir(foreign); err != nil || len(b) != 1 {
		t.Errorf("foreign directory contains %v, %v, want only its original file", b, err)
	}
}
