package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/ramdisk"
)

var (
	sitesTime = flag.Duration("sites.time", 2*time.Second,
		"how long the sites work before the leader's is killed, for each session timeout")
	sitesWay = flag.Duration("sites.way", 20*time.Millisecond, "one way between two sites")
)

// asSite is in the environment of a process that is a site.
const asSite = "STRATA_SITE"

// TestMain makes this program a site when it is started as one.
func TestMain(m *testing.M) {
	if os.Getenv(asSite) != "" {
		main()
		return
	}
	ramdisk.Use()
	m.Run()
}

// patience bounds each wait.
const patience = 60 * time.Second

// process is one running site.
type process struct {
	name string
	cmd  *exec.Cmd

	mu    sync.Mutex
	lines []line // guarded by mu
}

func (p *process) read(out *bufio.Scanner) {
	for out.Scan() {
		var l line
		if json.Unmarshal(out.Bytes(), &l) != nil {
			continue
		}
		p.mu.Lock()
		p.lines = append(p.lines, l)
		p.mu.Unlock()
	}
}

// of are the lines of a kind between two times, in ms since the Unix epoch.
func (p *process) of(what string, from, to int64) (ls []line) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines {
		if l.What == what && l.At >= from && l.At < to {
			ls = append(ls, l)
		}
	}
	return ls
}

func startSites(t *testing.T, timeout time.Duration) (sites []*process) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	var binds []string
	for range 3 {
		bind, err := ports.Free()
		if err != nil {
			t.Fatal(err)
		}
		binds = append(binds, bind)
	}
	for i, name := range []string{"amsterdam", "boston", "chicago"} {
		p := &process{name: name}
		p.cmd = exec.Command(self, "-name", name, "-dir", filepath.Join(t.TempDir(), "d"),
			"-bind", binds[i], "-join", strings.Join(binds, ","),
			"-way", sitesWay.String(), "-timeout", timeout.String())
		p.cmd.Env = append(os.Environ(), asSite+"=yes")
		log, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
		if err != nil {
			t.Fatal(err)
		}
		p.cmd.Stderr = log
		out, err := p.cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := p.cmd.Start(); err != nil {
			t.Fatal(err)
		}
		var reading sync.WaitGroup
		reading.Go(func() { p.read(bufio.NewScanner(out)) })
		t.Cleanup(func() {
			_ = p.cmd.Process.Kill() // it may have been killed by the test
			reading.Wait()
			_ = p.cmd.Wait()
			log.Close()
			if t.Failed() {
				if b, err := os.ReadFile(log.Name()); err == nil {
					t.Logf("%s:\n%s", name, b[max(0, len(b)-3000):])
				}
			}
		})
		sites = append(sites, p)
	}
	return sites
}

func now() int64 { return time.Now().UnixMilli() }

func await(t *testing.T, what string, cond func() bool) {
	t.Helper()
	polltest.Until(t, what, 20*time.Millisecond, patience, cond)
}

func percentile(ls []line, p float64) float64 {
	if len(ls) == 0 {
		return 0
	}
	ms := make([]float64, len(ls))
	for i, l := range ls {
		ms[i] = l.Ms
	}
	slices.Sort(ms)
	return ms[int(p*float64(len(ms)-1))]
}

// Sites 40 ms apart hold locks whose sessions time out within less than a second, and lose none;
// not when the leader's site is killed either. The figures are for people; what must hold on any
// machine is that the locks are held again, that writes go on, and that no two hold a lock.
func TestLocksBetweenSites(t *testing.T) {
	longtest.Require(t)
	for _, timeout := range []time.Duration{900 * time.Millisecond, 600 * time.Millisecond} {
		t.Run(timeout.String(), func(t *testing.T) {
			t.Parallel()
			sites := startSites(t, timeout)
			for _, p := range sites {
				await(t, p.name+" holds its lock", func() bool { return len(p.of("held", 0, now())) > 0 })
			}
			from := now()
			<-time.After(*sitesTime)
			await(t, "they take turns and write", func() bool {
				return !slices.ContainsFunc(sites, func(p *process) bool {
					return len(p.of("turn", from, now())) == 0 ||
						len(p.of("written", from, now())) == 0
				})
			})
			to := now()
			var turns, writes []line
			lost, terms := 0, map[uint64]bool{}
			for _, p := range sites {
				turns = append(turns, p.of("turn", from, to)...)
				writes = append(writes, p.of("written", from, to)...)
				for _, l := range p.of("lost", from, to) {
					lost++
					t.Logf("%s lost its lock: %s", l.Site, l.Why)
				}
				for _, l := range p.of("status", from, to) {
					terms[l.Term] = true
				}
			}
			t.Logf("%v apart, sessions of %v, %v: %d locks lost, %d elections; a turn at a lock p50 %.0f ms, p99 %.0f; a write p50 %.0f, p99 %.0f",
				2**sitesWay, timeout, *sitesTime, lost, len(terms)-1, percentile(turns, 0.5), percentile(turns, 0.99), percentile(writes, 0.5), percentile(writes, 0.99))

			i := -1
			await(t, "somebody knows the leader", func() bool { // an election may be under way
				for _, p := range sites {
					ls := p.of("status", from, now())
					if len(ls) > 0 && i < 0 {
						leader := ls[len(ls)-1].Leader
						i = slices.IndexFunc(sites,
							func(p *process) bool { return p.name == leader })
					}
				}
				return i >= 0
			})
			rest := slices.Delete(slices.Clone(sites), i, i+1)
			killed := now()
			if err := sites[i].cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			story := ""
			for _, p := range rest {
				await(t, p.name+" writes again", func() bool {
					for _, l := range p.of("written", killed, now()) {
						if float64(l.At)-l.Ms > float64(killed) || l.Ms > 1 {
							return true
						}
					}
					return false
				})
				first := p.of("written", killed+1, now()+1)
				longest := 0.0
				for _, l := range first {
					longest = max(longest, l.Ms)
				}
				story += fmt.Sprintf("; %s: longest write %.0f ms, %d locks lost", p.name, longest, len(p.of("lost", killed, now())))
			}
			<-time.After(2 * timeout)
			for _, p := range rest {
				await(t, p.name+" holds its lock, still or again", func() bool {
					return len(p.of("held", 0, now())) == len(p.of("lost", 0, now()))+1
				})
			}
			t.Logf("the leader's site was killed%s", story)
		})
	}
}
