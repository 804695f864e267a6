//go:build integration || long

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
)

// roles returns each member's role by name.
func roles(s launch.Status) map[string]string {
	r := map[string]string{}
	for _, m := range s.Members {
		r[m.Name] = m.Role
	}
	return r
}

// joinable lets other members join the member of startOne, whose --bind it repeats.
const joinable = "--join=127.0.0.1:0"

func TestReplicaServesWithoutAVote(t *testing.T) {
	t.Parallel()
	voter := startOne(t, joinable)
	writer := connect(t, 4*time.Second, voter)
	writer.makePath(t, "/config/color")
	replica := newMember(t, "replica", "--bind", freePort(t), "--join", voter.Bind, "--role", "replica")
	replica.StartForTest(t)
	replica.waitReady(t)

	s, err := replica.Status()
	if err != nil {
		t.Fatal(err)
	}
	if s.Role != "replica" || s.RaftState != "follower" || s.Leader != "one" ||
		roles(s)["replica"] != "replica" || roles(s)["one"] != "voter" {
		t.Errorf("status = %+v, want a replica that follows voter one", s)
	}
	c := connect(t, 20*time.Second, replica)
	if _, err := c.Set("/config/color", []byte("blue"), 0); err != nil {
		t.Fatalf("Set at the replica: %v", err)
	}
	// Reads on a readonly route are local, and the replica can apply a write before the voter.
	if _, err := writer.Sync("/config/color"); err != nil {
		t.Fatalf("Sync at the voter: %v", err)
	}
	if data, _, err := writer.Get("/config/color"); err != nil || string(data) != "blue" {
		t.Errorf("Get at the voter = %q, %v; want blue", data, err)
	}
	voter.signal(t, syscall.SIGKILL)
	if data, _, err := c.Get("/config/color"); err != nil || string(data) != "blue" {
		t.Errorf("Get at the replica without its voter = %q, %v; want blue", data, err)
	}
}

func TestClusterGrowsWhileItServes(t *testing.T) {
	t.Parallel()
	first := startOne(t, joinable)
	c := connect(t, 4*time.Second, first)
	c.makePath(t, "/a/b/c")
	grown := cluster{first}
	for _, name := range []string{"two", "three"} {
		m := newMember(t, name, "--bind", freePort(t), "--join", first.Bind)
		m.StartForTest(t)
		m.waitReady(t)
		grown = append(grown, m)
		if err := connect(t, 4*time.Second, m).checkExists("/a/b/c", true)(); err != nil {
			t.Errorf("at %s: %v", name, err)
		}
	}
	until(t, "all members are voters", func() error {
		s, err := first.Status()
		if err != nil {
			return err
		}
		for _, m := range grown {
			if roles(s)[m.Name] != "voter" {
				return fmt.Errorf("roles = %v, want only voters", roles(s))
			}
		}
		return nil
	})
	leader := grown.leader(t)
	leader.signal(t, syscall.SIGKILL)
	if err := connect(t, 4*time.Second, grown.without(leader)[0]).checkExists("/a/b/c",
		true)(); err != nil {
		t.Errorf("read after killing one of three voters: %v", err)
	}
}

func TestFlagsOverrideConfigurationFile(t *testing.T) {
	t.Parallel()
	m := newMember(t, "one")
	file := filepath.Join(t.TempDir(), "strata.yaml")
	writeFile(t, file, "# flags win over this name\nname: other\nbind: "+freePort(t)+"\nroute: [/anything=eventual]\nadmin-listen: 127.0.0.1:1\n")
	m.Args = append(m.Args, "--config", file)
	m.StartForTest(t)
	m.waitReady(t)
	s, err := m.Status()
	if err != nil {
		t.Fatal(err)
	}
	if s.Member != "one" || len(s.Routes) != 6 || s.Routes[1].Prefix != "/anything" ||
		s.Routes[1].Tier != "eventual" {
		t.Errorf("status = %+v, want the name from the flag, and the file's route among the defaults", s)
	}
	if !strings.Contains(m.Stdout.String(), "/anything") {
		t.Errorf("stdout lacks the route /anything:\n%s", m.Stdout.String())
	}
}
