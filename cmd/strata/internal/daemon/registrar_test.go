package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// host runs the reloadable settings of an agent's file at a node of a simulated cluster.
type host struct {
	*reloader
	t    *testing.T
	node discoveryhttp.Node
	path string
	log  *slog.Logger // writes to logs
	logs bytes.Buffer // may be read after shutDown
	down *sync.Map    // has the addresses whose checks fail

	syncFlag bool // the next start behaves as with --sync
}

// fixture observes the service web at a member.
type fixture struct {
	*coordtest.Cluster
	t    *testing.T
	web  *discovery.Watcher
	down sync.Map
}

func withFixture(t *testing.T, test func(*testing.T, *fixture)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		f := &fixture{Cluster: seeded.NewCluster(t, 1), t: t}
		var err error
		if f.web, err = discovery.Follow(t.Context(), f.Node(0), "/services/web"); err != nil {
			t.Fatal(err)
		}
		defer f.web.Close()
		test(t, f)
	})
}

// startHost adds an agent whose file lists the entries, and waits for their registration.
func (f *fixture) startHost(entries ...string) *host {
	h := &host{t: f.t, down: &f.down, path: filepath.Join(f.t.TempDir(), "agent.yaml")}
	h.log = slog.New(slog.NewTextHandler(&h.logs, nil))
	h.node = f.Agent(f.AddAgent(func(cfg *agent.Config) { cfg.Logger = h.log }))
	h.edit(entries...)
	h.start()
	f.t.Cleanup(h.shutDown)
	time.Sleep(5 * time.Second)
	return h
}

func (h *host) start() {
	s, flags := new(settings.Agent), pflag.NewFlagSet("", pflag.ContinueOnError)
	s.Register(flags)
	if err := errors.Join(flags.Set("config", h.path), s.Read(flags)); err != nil {
		h.t.Fatal(err)
	}
	s.SyncFromFlag = h.syncFlag
	read := s.ReadAgain
	s.ReadAgain = func() (settings.Reloadable, error) {
		next, err := read()
		for i := range next.Services {
			if check := &next.Services[i].Instance.Check; check.Ask != nil {
				check.Ask = h.probe
			} else if check.Probe != nil && next.Services[i].Fault == nil {
				addr := next.Services[i].Instance.Addr
				check.Probe = func(ctx context.Context) error { return h.probe(ctx, addr) }
			}
		}
		return next, err
	}
	h.reloader = new(reloader)
	if err := h.open(&s.Common, h.log); err != nil {
		h.t.Fatal(err)
	}
	h.Start(h.node)
}

func (h *host) probe(_ context.Context, addr string) error {
	if _, down := h.down.Load(addr); down {
		return errors.New(addr + " is down")
	}
	return nil
}

func (h *host) shutDown() {
	h.Stop()
	h.Wait()
}

func (h *host) write(text string) {
	err := os.WriteFile(h.path, []byte(text), 0o600)
	if err = errors.Join(err, os.Chtimes(h.path, time.Now(), time.Now())); err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) edit(entries ...string) {
	h.write("services: [" + strings.Join(entries, ", ") + "]\n")
}

func (h *host) expectFailing(want string) {
	h.t.Helper()
	got := fmt.Sprint(h.FailingRegistrations())
	if want == "" && got != "[]" || !strings.Contains(got, want) {
		h.t.Errorf("failing registrations = %s, want %q", got, want)
	}
}

// web returns an entry of the service web with further keys.
func web(addr, keys string) string {
	return fmt.Sprintf("{name: web, address: %q, check-tcp: true, check-every: 1s, %s}", addr, keys)
}

// expectReady checks the addresses that callers use. "!" marks a last resort.
func (f *fixture) expectReady(want string) {
	f.t.Helper()
	var all []string
	for i := range f.web.Set().Ready() {
		if all = append(all, i.Addr); i.Retained() {
			all[len(all)-1] += "!"
		}
	}
	if got := strings.Join(all, " "); got != want {
		f.t.Errorf("ready instances = %q, want %q", got, want)
	}
}

// forbidGap fails the test if the service has no ready instance before the result is called.
func (f *fixture) forbidGap() (end func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var work sync.WaitGroup
	work.Go(func() {
		for change := range f.web.Changes(ctx) {
			if _, err := f.web.Pick(); err != nil || change.Set.Rule() != discovery.Live {
				f.t.Errorf("Pick = %v with the rule %v, want a live instance", err, change.Set.Rule())
			}
		}
	})
	return func() {
		cancel()
		work.Wait()
	}
}

func (f *fixture) stat(path string) tiers.Stat {
	f.t.Helper()
	v, err := f.Node(0).Tier().Read(f.t.Context(), tiers.Query{Path: path, Want: tiers.WantStat})
	if err != nil {
		f.t.Fatal(err)
	}
	return v.Stat
}

func TestChangedEntryIsReplacedWithoutGap(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const unchanged = `{name: db, address: "db:1"}`
		h := f.startHost(unchanged, web("a:1", ""))
		before := f.stat("/services/db/db:1")
		defer f.forbidGap()()
		for _, step := range []struct{ addr, keys string }{
			{"a:1", "check-passes: 5"},
			{"a:1", "check-passes: 5, check-mark: true"},
			{"b:1", "check-passes: 5, check-mark: true"},
			{"c:1", "check-passes: 5, id: one"},
			{"d:1", "check-passes: 5, id: one"},
			{"e:1", "check-passes: 5, id: one, check-mark: true"},
		} {
			h.edit(unchanged, web(step.addr, step.keys+", zone: "+step.addr[:1]))
			time.Sleep(10 * time.Second)
			f.expectReady(step.addr)
			h.expectFailing("")
		}
		if after := f.stat("/services/db/db:1"); after != before {
			t.Errorf("stat of the unchanged entry = %+v, want %+v", after, before)
		}
	})
}

func TestChangedEntryLogsNoWarning(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		h.edit(web("a:1", "zone: a"), web("b:1", "check-passes: 10"))
		time.Sleep(20 * time.Second)
		h.shutDown()
		if logs := h.logs.String(); strings.Contains(logs, "another process") {
			t.Errorf("log:\n%swant no warning about a duplicate ID", logs)
		}
	})
}

func TestFileThatIsRewrittenConstantlyApplies(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		for range 10 {
			h.edit(web("b:1", ""))
			time.Sleep(700 * time.Millisecond)
		}
		f.expectReady("b:1")
	})
}

func TestIncompleteFileAtStopRemovesNoEntry(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		h.write("services:\n")
		h.Stop()
		time.Sleep(500 * time.Millisecond)
		h.edit(web("a:1", ""))
		h.Wait()
		f.expectReady("a:1")
	})
}

func TestMissingFileIsReportedOnlyIfSettingsDependOnIt(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		for _, tc := range []struct{ syncFlag, entries, want bool }{
			{true, false, false}, {true, true, true}, {false, false, true},
		} {
			h := f.startHost()
			h.shutDown()
			h.syncFlag = tc.syncFlag
			h.start()
			if tc.entries {
				h.edit(web("a:1", ""))
			}
			time.Sleep(5 * time.Second)
			if err := os.Remove(h.path); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
			if err := h.reloadErr(); (err != nil) != tc.want {
				t.Errorf("%+v: reloadErr() = %v", tc, err)
			}
		}
	})
}

func TestObsoleteEntryLeavesIfItsSuccessorFails(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", "id: one"))
		f.down.Store("b:1", true)
		h.edit(web("b:1", "id: one"))
		time.Sleep(10 * time.Second)
		f.expectReady("")
		h.expectFailing("/services/web one b:1 is down")
	})
}

func TestObsoleteEntryLeavesIfItsSuccessorIsReplacedWhileStarting(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		defer f.forbidGap()()
		h.edit(web("b:1", "check-passes: 100"))
		time.Sleep(5 * time.Second)
		h.edit(web("c:1", ""))
		time.Sleep(10 * time.Second)
		f.expectReady("c:1")
	})
}

func TestFailingCheckIsReportedAfterItsFailures(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoShell)
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(`{name: web, address: "a:1", check-command: unused, check-every: 1s,
  check-mark: true, check-failures: 3}`)
		f.down.Store("a:1", true)
		time.Sleep(1500 * time.Millisecond)
		h.expectFailing("")
		time.Sleep(1600 * time.Millisecond)
		h.expectFailing("a:1 is down")
		time.Sleep(5 * time.Second)
		f.down.Clear()
		time.Sleep(3 * time.Second)
		h.expectFailing("")

		h.shutDown()
		if logs := h.logs.String(); strings.Count(logs, "is failing") != 1 || strings.Count(logs, "working again") != 1 {
			t.Errorf("log:\n%swant one failure and one recovery", logs)
		}
	})
}

func TestIncompleteOrInvalidFileChangesNothing(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		before := f.stat("/services/web/a:1")
		for range 10 { // in different phases of the poll
			h.write("services:\n")
			time.Sleep(900 * time.Millisecond)
			h.edit(web("a:1", ""))
			time.Sleep(3200 * time.Millisecond)
		}
		for _, text := range []string{"", "services: [{name: web}]", "services: *missing"} {
			h.write(text)
			time.Sleep(5 * time.Second)
			if h.reloadErr() == nil {
				t.Errorf("reloadErr() = nil for the file %q, want an error", text)
			}
		}
		if after := f.stat("/services/web/a:1"); after != before {
			t.Errorf("stat = %+v, want %+v", after, before)
		}

		h.edit()
		time.Sleep(5 * time.Second)
		f.expectReady("")
		if err := h.reloadErr(); err != nil {
			t.Errorf("reloadErr() = %v for a valid file, want nil", err)
		}
	})
}

func TestFileWithoutSettingsChangesNothing(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		for name, text := range map[string]string{
			"line end":          "\n",
			"white space":       " \t\r\n\r\n",
			"comment":           "# Generated. Do not edit.\n",
			"document start":    "---\n",
			"document end":      "...\n",
			"empty documents":   "%YAML 1.2\n---\n# a\n...\n---\n",
			"null":              "null\n",
			"tilde":             "--- ~\r\n",
			"empty mapping":     "{}",
			"byte order mark":   "\ufeff",
			"UTF-16":            "\xff\xfe\r\x00\n\x00",
			"big-endian UTF-16": "\xfe\xff\x00#\x00a\x00\n",
			"second document":   "---\n# header\n---\nservices: [" + web("a:1", "") + "]\n",
		} {
			h.write(text)
			time.Sleep(5 * time.Second)
			if h.reloadErr() == nil {
				t.Errorf("%s: reloadErr() = nil, want an error", name)
			}
			f.expectReady("a:1")

			h.edit(web("a:1", ""))
			time.Sleep(5 * time.Second)
		}

		h.edit()
		time.Sleep(5 * time.Second)
		f.expectReady("")
		h.write("# nothing depends on this file\n")
		time.Sleep(5 * time.Second)
		if err := h.reloadErr(); err != nil {
			t.Errorf("reloadErr() = %v without entries, want nil", err)
		}
	})
}

func TestFileWithoutSettingsKeepsSyncEntries(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost()
		for _, step := range []struct {
			text string
			want int
		}{
			{fmt.Sprintf("sync: ['/config/a=%s.synced']\n", h.path), 1},
			{"", 1},
			{"# a comment\n", 1},
			{"sync: []\n", 0},
		} {
			h.write(step.text)
			time.Sleep(5 * time.Second)
			if got := len(h.Status()); got != step.want {
				t.Errorf("with the file %q, %d files are synced, want %d", step.text, got, step.want)
			}
		}
	})
}

func TestRunningHookDoesNotExpireInstancesAtStop(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		defer f.forbidGap()()
		time.Sleep(configPollInterval / 2) // between two polls, which replace the syncers
		hooked := &fileSetSyncer{set: new(settings.FileSet), stop: func() {}}
		hooked.work.Go(func() { time.Sleep(time.Minute) }) // longer than registrationTimeout
		h.files.mu.Lock()
		h.files.syncers = append(h.files.syncers, hooked)
		h.files.mu.Unlock()

		h.shutDown()
		f.expectReady("a:1")
	})
}

func TestRestartKeepsOnlyInstanceReady(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", "check-passes: 3"))
		defer f.forbidGap()()
		h.edit(web("a:1", "check-passes: 20")) // cannot pass before the stop ends
		h.shutDown()
		time.Sleep(5 * time.Second)
		h.start()
		time.Sleep(time.Minute)
		f.expectReady("a:1")
	})
}

func TestStopDrainsOnlyWhileServiceIsReadyElsewhere(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a, b, c := f.startHost(web("a:1", "")), f.startHost(web("b:1", "")), f.startHost(web("c:1", ""))
		a.shutDown()
		f.expectReady("b:1 c:1")
		b.Stop()
		c.Stop()
		time.Sleep(5 * time.Second)
		if _, err := f.web.Pick(); err != nil {
			t.Errorf("Pick after two concurrent stops = %v, want an instance", err)
		}
	})
}

func TestEntryRemovedJustBeforeStopIsNoLastResort(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		h.edit()
		h.shutDown()
		time.Sleep(time.Minute)
		f.expectReady("")
	})
}

func TestEntriesApplyAfterOutageThatExpiresTheirSession(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""))
		f.Isolate(1)
		time.Sleep(time.Minute)
		f.expectReady("a:1!")
		f.Heal()
		time.Sleep(20 * time.Second)
		f.expectReady("a:1")
		h.expectFailing("")

		f.Isolate(1)
		h.edit()
		time.Sleep(time.Minute)
		f.Heal()
		time.Sleep(20 * time.Second)
		f.expectReady("")
	})
}

func TestDeniedEntryAffectsNoOtherAndIsRetried(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		do := func(op tiers.Op) {
			if _, err := tiers.Do(t.Context(), f.Node(0).Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		do(tiers.Op{Kind: tiers.OpCreate, Path: "/closed",
			ACL: []tiers.ACL{{Perms: tiers.PermRead | tiers.PermAdmin, Who: tiers.Anyone}}})
		h := f.startHost(`{name: /closed, address: "a:1"}`, web("a:1", ""))
		f.expectReady("a:1")
		h.expectFailing(tiers.ErrNoAuth.Error())
		start := time.Now()
		h.shutDown()
		if took := time.Since(start); took >= stopTimeout {
			t.Errorf("the stop took %v of fake time, want no wait for the denied entry", took)
		}
		h.start()
		time.Sleep(time.Second)

		do(tiers.Op{Kind: tiers.OpSetACL, Path: "/closed", ACL: tiers.OpenACL, Version: tiers.AnyVersion})
		time.Sleep(2 * registerRetry)
		h.expectFailing("")
	})
}

func TestSecondHostWithSameEntryIsReportedAtFirst(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		first := f.startHost(web("127.0.0.1:1", ""))
		defer f.forbidGap()()
		second := f.startHost(web("127.0.0.1:1", ""))
		first.expectFailing(discovery.ErrReplaced.Error())
		first.edit()
		time.Sleep(10 * time.Second)
		second.expectFailing("")
	})
}

func TestEntriesOfOneFileShareSession(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		var entries []string
		for i := range 200 {
			entries = append(entries, web(fmt.Sprint("a:", i+1), ""))
		}
		f.startHost(entries...).expectFailing("")
		first, last := f.stat("/services/web/a:1"), f.stat("/services/web/a:200")
		if first.EphemeralOwner != last.EphemeralOwner {
			t.Errorf("owners = %v and %v, want one session", first.EphemeralOwner, last.EphemeralOwner)
		}
	})
}

func TestEntryWithUnusedOptionFailsAlone(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const unchecked = `{name: web, address: "a:1", check-every: 1s}`
		h := f.startHost(unchecked, web("b:1", ""))
		f.expectReady("b:1")
		h.expectFailing("/services/web a:1 --check-every has no effect")

		h.edit(web("a:1", ""))
		time.Sleep(5 * time.Second)
		f.expectReady("a:1")
		h.expectFailing("")

		// The instance of the previous process must not remain as a last resort without a check.
		h.shutDown()
		h.edit(unchecked)
		h.start()
		time.Sleep(time.Minute)
		f.expectReady("")
	})
}

func TestEntryWithUnusedOptionIsReportedDuringOutage(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost()
		f.Isolate(1)
		defer f.Heal()
		h.edit(`{name: web, address: ":1", check-mark: true}`)
		time.Sleep(5 * time.Second)
		h.expectFailing("--check-mark has no effect")
	})
}

func TestWildcardAddressGivesEachHostItsOwnInstance(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		first, second := f.startHost(web(":80", "")), f.startHost(web(":80", ""))
		a, b := f.Host(1)+":80", f.Host(2)+":80"
		f.expectReady(a + " " + b)
		f.stat("/services/web/" + a)
		first.expectFailing("")

		f.down.Store(b, true)
		time.Sleep(5 * time.Second)
		second.expectFailing("/services/web " + b + " " + b + " is down")

		// The only instance stays ready while its address is respelled, and in a restart.
		defer f.forbidGap()()
		for _, addr := range []string{a, "0.0.0.0:80", "[::]:80"} {
			first.edit(web(addr, "check-passes: 3, check-mark: true"))
			time.Sleep(10 * time.Second)
			first.expectFailing("")
		}
		first.shutDown()
		first.start()
		time.Sleep(time.Minute)
		f.expectReady(a)
	})
}

func TestWildcardAddressKeepsExplicitID(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.startHost(web(":80", "id: one"))
		if i := f.web.Set().Get("one"); i == nil || i.Addr != f.Host(1)+":80" {
			t.Errorf("instance one = %+v, want the address %s:80", i, f.Host(1))
		}
	})
}

func TestWildcardAddressThatRepeatsAnotherEntryFails(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web(":80", ""), web("0.0.0.0:80", ""), `{name: db, address: ":80"}`)
		f.expectReady(f.Host(1) + ":80")
		if got := h.FailingRegistrations(); len(got) != 1 || !strings.Contains(got[0].Reason, "another entry") {
			t.Errorf("failing registrations = %v, want one repeated entry", got)
		}
	})
}

// Which of a host's addresses is the right one depends on its connection to the cluster.
func TestWildcardAddressIsResolvedOnlyWithCluster(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost()
		f.Isolate(1)
		h.edit(web(":80", ""))
		time.Sleep(time.Minute)
		h.expectFailing("/services/web :80 " + errPending.Error())
		f.Heal()
		time.Sleep(20 * time.Second)
		f.expectReady(f.Host(1) + ":80")
	})
}

func TestFaultyEditKeepsPreviousVersionOfEntry(t *testing.T) {
	const unused = "check-service: x"
	withFixture(t, func(t *testing.T, f *fixture) {
		h := f.startHost(web("a:1", ""), web("b:1", ""))
		h.edit(web("new:1", unused), web("a:1", unused), web("c:1", ""))
		time.Sleep(10 * time.Second)
		f.expectReady("a:1 c:1")
		h.expectFailing("new:1 --check-service has no effect")
		h.expectFailing("a:1 the edited entry is faulty, so its previous version runs until a restart: --check-service")

		f.down.Store("a:1", true)
		time.Sleep(10 * time.Second)
		f.expectReady("c:1")
		h.expectFailing("a:1 is down; the edited entry is faulty")

		f.down.Delete("a:1")
		h.edit(web("a:1", ""))
		time.Sleep(10 * time.Second)
		f.expectReady("a:1")
		h.expectFailing("")

		h.edit(web("a:1", unused))
		time.Sleep(10 * time.Second)
		h.edit()
		time.Sleep(10 * time.Second)
		f.expectReady("")
	})
}

func TestFaultyEditOfOnlyEntryMayChangeItsAddress(t *testing.T) {
	const unused = "check-service: x"
	withFixture(t, func(t *testing.T, f *fixture) {
		const db = `{name: db, address: "db:1"}`
		h := f.startHost(web("a:1", ""), db)
		h.edit(db, web(":1", unused))
		time.Sleep(10 * time.Second)
		f.expectReady("a:1")
		h.expectFailing("the edited entry is faulty")

		// With two entries before or after the edit, only the ID shows which one has been edited.
		h.edit(web(":1", unused), web("b:1", ""))
		time.Sleep(10 * time.Second)
		f.expectReady("b:1")
		h.edit(web("b:1", ""), web("c:1", ""))
		time.Sleep(10 * time.Second)
		h.edit(web("d:1", unused))
		time.Sleep(10 * time.Second)
		f.expectReady("")

		h.edit(web("d:1", "check-server-name: x"))
		time.Sleep(10 * time.Second)
		h.expectFailing("d:1 --check-server-name has no effect")
	})
}
