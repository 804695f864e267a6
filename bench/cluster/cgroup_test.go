package cluster

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"testing/fstest"
)

func TestCgroupWritesTheFilesOfItsVersion(t *testing.T) {
	for marker, files := range map[string]map[string]string{
		"cpu/cpu.shares":         {"cpu.shares": "8192", "cpu.cfs_quota_us": "15000"},
		"cgroup.subtree_control": {"cpu.weight": "800", "cpu.max": "15000"},
	} {
		mount := t.TempDir()
		if err := os.CopyFS(mount, fstest.MapFS{marker: {Data: []byte("cpuset cpu\n")}}); err != nil {
			t.Fatal(err)
		}
		g, err := newCgroup(mount, CPU{Weight: 8, Quota: 0.15})
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range files {
			if got, err := os.ReadFile(filepath.Join(g.dir, name)); string(got) != want {
				t.Errorf("%s = %q, %v; want %q", name, got, err, want)
			}
		}
	}
}

func TestCgroupNeedsTheCPUController(t *testing.T) {
	if _, err := newCgroup(t.TempDir(), CPU{Weight: 1}); !errors.Is(err, ErrNoCgroups) {
		t.Errorf("newCgroup = %v, want ErrNoCgroups", err)
	}
}

func TestMemberKeepsItsCgroupUntilStop(t *testing.T) {
	// The member counts as ready once it is the only process in its cgroup.
	kind := Kind{
		command: func(*Cluster, int, string) (*exec.Cmd, error) { return exec.Command("sleep", "10"), nil },
		state: func(_ context.Context, c *Cluster, i int) (serves, leads bool) {
			pids, _ := os.ReadFile(filepath.Join(c.cgroups[i].dir, "cgroup.procs"))
			return string(pids) == strconv.Itoa(c.PIDs()[i])+"\n", true
		},
	}
	c, err := Start(t.Context(), kind.WithCPU(1, CPU{Weight: 1, Quota: 0.5}), 1, 27790, t.TempDir())
	if errors.Is(err, ErrNoCgroups) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	dir := c.cgroups[0].dir
	c.Kill(0)
	if err := errors.Join(c.Restart(0), c.Wait(t.Context()), c.Stop()); err != nil {
		t.Fatalf("restart and stop the member: %v", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat of the cgroup after Stop = %v, want ErrNotExist", err)
	}
}
