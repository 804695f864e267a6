//go:build integration || long

package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/ramdisk"
)

var (
	sitesTime = flag.Duration("sites.time", 2*time.Second,
		"duration of the measurement before the leader is killed, for each session timeout")
	sitesDelay = flag.Duration("sites.way", 20*time.Millisecond, "one-way delay between sites")
)

// siteEnv is the environment variable that makes the test binary run as a site.
const siteEnv = "STRATA_SITE"

func TestMain(m *testing.M) {
	if os.Getenv(siteEnv) != "" {
		main()
		return
	}
	ramdisk.Use()
	m.Run()
}

// waitTimeout limits every wait.
const waitTimeout = 60 * time.Second

// siteProcess is a running site and the events that it has printed.
type siteProcess struct {
	*process.Process
	name string

	mu    sync.Mutex
	lines []event // guarded by mu
}

func (p *siteProcess) record(text string) {
	var l event
	if json.Unmarshal([]byte(text), &l) != nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lines = append(p.lines, l)
}

// events returns the events of one kind in [from, to), in milliseconds since the Unix epoch.
func (p *siteProcess) events(kind string, from, to int64) (ls []event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines {
		if l.Kind == kind && l.At >= from && l.At < to {
			ls = append(ls, l)
		}
	}
	return ls
}

func startSites(t *testing.T, timeout time.Duration) (sites []*siteProcess) {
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
		p := &siteProcess{name: name}
		cmd := exec.Command(self, "-name", name, "-dir", filepath.Join(t.TempDir(), "d"),
			"-bind", binds[i], "-join", strings.Join(binds, ","),
			"-way", sitesDelay.String(), "-timeout", timeout.String())
		cmd.Env = append(os.Environ(), siteEnv+"=yes")
		p.Process = process.StartForTest(t, cmd, process.Options{Name: name, OnLine: p.record})
		sites = append(sites, p)
	}
	return sites
}

func now() int64 { return time.Now().UnixMilli() }

func await(t *testing.T, description string, cond func() bool) {
	t.Helper()
	polltest.Until(t, description, 20*time.Millisecond, waitTimeout, cond)
}

func percentile(ls []event, p float64) float64 {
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

// Three sites with a 40 ms round trip hold locks with sub-second session timeouts, and then the
// leader is killed. Latencies and lost locks depend on the machine and are only logged. The test
// requires that writes continue and that the survivors hold their locks afterwards.
func TestDistantSitesKeepLocksAfterLeaderCrash(t *testing.T) {
	longtest.Require(t)
	for _, timeout := range []time.Duration{900 * time.Millisecond, 600 * time.Millisecond} {
		t.Run(timeout.String(), func(t *testing.T) {
			t.Parallel()
			sites := startSites(t, timeout)
			for _, p := range sites {
				await(t, p.name+" holds its lock",
					func() bool { return len(p.events("held", 0, now())) > 0 })
			}
			from := now()
			<-time.After(*sitesTime)
			await(t, "every site has acquired a lock and written", func() bool {
				return !slices.ContainsFunc(sites, func(p *siteProcess) bool {
					return len(p.events("turn", from, now())) == 0 ||
						len(p.events("written", from, now())) == 0
				})
			})
			to := now()
			var turns, writes []event
			lost, terms := 0, map[uint64]bool{}
			for _, p := range sites {
				turns = append(turns, p.events("turn", from, to)...)
				writes = append(writes, p.events("written", from, to)...)
				for _, l := range p.events("lost", from, to) {
					lost++
					t.Logf("%s lost its lock: %s", l.Site, l.Cause)
				}
				for _, l := range p.events("status", from, to) {
					terms[l.Term] = true
				}
			}
			t.Logf("round trip %v, session timeout %v, duration %v: %d locks lost, %d elections; acquire p50 %.0f ms, p99 %.0f ms; write p50 %.0f ms, p99 %.0f ms",
				2**sitesDelay, timeout, *sitesTime, lost, len(terms)-1, percentile(turns, 0.5),
				percentile(turns, 0.99), percentile(writes, 0.5), percentile(writes, 0.99))

			i := -1
			await(t, "a site knows the leader", func() bool { // an election may be in progress
				for _, p := range sites {
					ls := p.events("status", from, now())
					if len(ls) > 0 && i < 0 {
						leader := ls[len(ls)-1].Leader
						i = slices.IndexFunc(sites,
							func(p *siteProcess) bool { return p.name == leader })
					}
				}
				return i >= 0
			})
			rest := slices.Delete(slices.Clone(sites), i, i+1)
			killed := now()
			if err := sites[i].Signal(syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			summary := ""
			for _, p := range rest {
				await(t, p.name+" writes again", func() bool {
					for _, l := range p.events("written", killed, now()) {
						if float64(l.At)-l.Ms > float64(killed) || l.Ms > 1 {
							return true
						}
					}
					return false
				})
				first := p.events("written", killed+1, now()+1)
				longest := 0.0
				for _, l := range first {
					longest = max(longest, l.Ms)
				}
				summary += fmt.Sprintf("; %s: longest write %.0f ms, %d locks lost", p.name,
					longest, len(p.events("lost", killed, now())))
			}
			<-time.After(2 * timeout)
			for _, p := range rest {
				await(t, p.name+" holds its lock", func() bool {
					return len(p.events("held", 0, now())) == len(p.events("lost", 0, now()))+1
				})
			}
			t.Logf("after killing the leader%s", summary)
		})
	}
}
