package procgroup

import (
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestGroupWithOnlyZombiesIsEmpty(t *testing.T) {
	// start returns the process's ID, and a function that turns it into a zombie.
	start := func(group int) (int, func()) {
		cmd := exec.CommandContext(t.Context(), "sleep", "600")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cmd.Wait() })
		return cmd.Process.Pid, func() {
			cmd.Process.Kill()
			for unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
			}
		}
	}
	id, killFirst := start(0)
	_, killSecond := start(id)
	g := &Group{id: id, exited: make(chan struct{})}
	close(g.exited)
	killFirst()
	if g.Empty() {
		t.Error("Empty() = true with a zombie and a running process, want false")
	}
	killSecond()
	if !g.Empty() {
		t.Error("Empty() = false with two zombies, want true")
	}
}

func TestGroupWithoutVisibleProcessIsNotTakenForZombies(t *testing.T) {
	const unused = 1 << 30 // above the kernel's limit for process IDs
	if onlyZombies(unused) {
		t.Error("onlyZombies() = true, want false")
	}
}

func TestIsZombieRequiresAllThreadsToHaveExited(t *testing.T) {
	const middle = " 1 7 7 0 -1 4227084 0 0 0 0 0 0 0 0 20 0 "
	for stat, want := range map[string]bool{
		"8 (gzip) Z" + middle + "1 0":    true,
		"8 (a) S (b) Z" + middle + "1 0": true,
		"8 (gzip) S" + middle + "1 0":    false,
		"8 (daemon) Z" + middle + "2 0":  false,
		"8 (truncated) Z" + middle:       false,
	} {
		if got := isZombie([]byte(stat)); got != want {
			t.Errorf("isZombie(%q) = %v, want %v", stat, got, want)
		}
	}
}
