package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	cgroupMount = "/sys/fs/cgroup"
	// quotaPeriod is the kernel's default period of a quota in microseconds, which Kubernetes keeps.
	quotaPeriod = 100_000
	// MaxCPUWeight is the highest CPU.Weight that both versions of cgroups support.
	MaxCPUWeight = 100
)

// ErrNoCgroups means that this process cannot create a cgroup with the cpu controller.
var ErrNoCgroups = errors.New("CPU quotas and weights need root, and the cpu controller of cgroup v1 or v2")

// CPU describes the CPU time of one cgroup.
type CPU struct {
	// Weight is the cgroup's share of a busy machine, as a multiple of the default weight.
	Weight int
	// Quota is the limit in cores. If it is 0, there is no limit.
	Quota float64
}

// WithCPU returns a Kind that runs each of the first n members in its own new cgroup. A member
// keeps its cgroup when it restarts, and Cluster.Stop removes it.
func (k Kind) WithCPU(n int, cpu CPU) Kind {
	k.cgroups, k.cpu = n, cpu
	return k
}

// SetCPUQuota changes the quota of the given members, which must have cgroups. Go derives
// GOMAXPROCS from the quota, and the JVM its thread pools and garbage collector. Both round it up
// to whole cores, so a change between quotas of at most one core does not affect them.
func (c *Cluster) SetCPUQuota(cores float64, members ...int) error {
	for _, i := range members {
		if err := c.cgroups[i].setQuota(cores); err != nil {
			return err
		}
	}
	return nil
}

// Cgroup is a control group that this process has created.
type Cgroup struct {
	dir string
	v2  bool
}

// NewCgroup creates an empty cgroup. The caller must call Remove.
func NewCgroup(cpu CPU) (*Cgroup, error) { return newCgroup(cgroupMount, cpu) }

// newCgroup creates the cgroup at the top of the hierarchy, and changes no existing cgroup.
func newCgroup(mount string, cpu CPU) (*Cgroup, error) {
	controllers, _ := os.ReadFile(filepath.Join(mount, "cgroup.subtree_control")) // missing in v1
	g := &Cgroup{v2: slices.Contains(strings.Fields(string(controllers)), "cpu")}
	parent, weightFile, defaultWeight := mount, "cpu.weight", 100
	if !g.v2 {
		parent, weightFile, defaultWeight = filepath.Join(mount, "cpu"), "cpu.shares", 1024
		if _, err := os.Stat(filepath.Join(parent, weightFile)); err != nil {
			return nil, fmt.Errorf("%w: %s has no cpu hierarchy, and its cgroup.subtree_control does not list cpu",
				ErrNoCgroups, mount)
		}
	}
	var err error
	if g.dir, err = os.MkdirTemp(parent, "strata-bench-"); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoCgroups, err)
	}
	err = g.write(weightFile, strconv.Itoa(cpu.Weight*defaultWeight))
	if err == nil && cpu.Quota > 0 {
		err = g.setQuota(cpu.Quota)
	}
	if err != nil {
		return nil, errors.Join(err, g.Remove())
	}
	return g, nil
}

func (g *Cgroup) setQuota(cores float64) error {
	file := "cpu.cfs_quota_us"
	if g.v2 {
		file = "cpu.max"
	}
	return g.write(file, fmt.Sprintf("%.0f", cores*quotaPeriod))
}

func (g *Cgroup) write(file, value string) error {
	if err := os.WriteFile(filepath.Join(g.dir, file), []byte(value), 0o644); err != nil {
		return fmt.Errorf("set %s to %s: %w", file, value, err)
	}
	return nil
}

// Wrap changes cmd to run in the cgroup. A shell enters the cgroup and then replaces itself with
// the program, whose runtime therefore sees the quota from its start.
func (g *Cgroup) Wrap(cmd *exec.Cmd) {
	const shell, script = "/bin/sh", `echo $$ > "$0/cgroup.procs" && exec "$@"`
	cmd.Args = append([]string{shell, "-c", script, g.dir, cmd.Path}, cmd.Args[1:]...)
	cmd.Path = shell
}

// Remove deletes the cgroup, whose processes must have exited.
func (g *Cgroup) Remove() error { return os.Remove(g.dir) }
