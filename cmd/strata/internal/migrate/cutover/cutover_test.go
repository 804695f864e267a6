package cutover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/ramdisk"
	"github.com/strata-coord/strata/tiers"
)

func TestMain(m *testing.M) {
	ramdisk.Use()
	os.Exit(m.Run())
}

var (
	errDown = errors.New("down")
	peers   = []Peer{{"a", true}, {"b", true}, {"c", true}}
)

// fakeEnsemble simulates three servers. A log is represented by its length. After every event, a
// supervisor restarts each unfenced ZooKeeper, and a client writes to any system that has a quorum.
type fakeEnsemble struct {
	t   *testing.T
	dir string

	mu     sync.Mutex
	hosts  map[string]*fakeHost
	acked  uint64
	events int // counts the victim's events
	// At event crashAt of the victim, its agent, the coordinator, or both crash.
	victim                       string
	crashAt                      int
	agentCrashes, commandCrashes bool
	commandDown                  bool
	unsupervised                 bool // no supervisor restarts ZooKeeper
	// afterCall, if not nil, can inspect a request and change its response.
	afterCall func(*fakeHost, *Request, *Response)
}

type fakeHost struct {
	w       *fakeEnsemble
	name    string
	agent   *Agent
	down    bool
	logs    map[string]uint64 // by plan
	active  Plan              // the plan whose directory is in place, or the zero Plan
	running bool
	// faults holds the Host methods that fail, as "Method system". A system for which Observe fails
	// runs, and accepts writes only if acksUnobserved is set.
	faults         map[string]bool
	acksUnobserved bool
	used           map[string]bool // the plans under which this server was part of a quorum
	content        uint64          // the fingerprint of ZooKeeper's data
	stops          int             // counts the calls of Fence
	finalized      bool
}

func (h *fakeHost) fault(method string, s System) error {
	if h.faults[method+" "+string(s)] {
		return fmt.Errorf("injected failure of %s", method)
	}
	return nil
}

// inject makes a method fail for system s on the named hosts.
func (w *fakeEnsemble) inject(method string, s System, names ...string) {
	for _, name := range names {
		w.hosts[name].faults[method+" "+string(s)] = true
	}
}

func (w *fakeEnsemble) repair() {
	for _, h := range w.hosts {
		clear(h.faults)
	}
}

func newFakeEnsemble(t *testing.T) *fakeEnsemble {
	w := &fakeEnsemble{t: t, dir: t.TempDir(), hosts: make(map[string]*fakeHost)}
	for _, p := range peers {
		h := &fakeHost{
			w: w, name: p.Name, logs: map[string]uint64{"original": 0}, active: original(), running: true,
			faults: make(map[string]bool), used: make(map[string]bool), content: 1,
		}
		w.hosts[p.Name] = h
		h.restart()
	}
	return w
}

func (h *fakeHost) restart() {
	a, err := NewAgent(AgentConfig{
		Name: h.name, Peers: peers, File: filepath.Join(h.w.dir, h.name), Host: h, Transport: h.w,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		h.w.t.Fatal(err)
	}
	h.agent, h.down = a, false
}

// write acknowledges a write on the smallest quorum, so that the other server falls behind.
func (w *fakeEnsemble) write() (serving System) {
	quorums := make(map[string][]*fakeHost)
	for _, name := range []string{"c", "b", "a"} {
		h := w.hosts[name]
		h.running = h.running || h.active.System == ZooKeeper && !w.unsupervised
		if h.running && (h.acksUnobserved || h.fault("Observe", h.active.System) == nil) {
			quorums[h.active.ID] = append(quorums[h.active.ID], h)
		}
	}
	for plan, hosts := range quorums {
		if len(hosts) < 2 {
			continue
		}
		if end := max(hosts[0].logs[plan], hosts[1].logs[plan]); end != w.acked {
			w.t.Errorf("%s serves %d writes, but %d were acknowledged", plan, end, w.acked)
		}
		w.acked++
		hosts[0].used[plan], hosts[1].used[plan] = true, true
		hosts[0].logs[plan], hosts[1].logs[plan] = w.acked, w.acked
		serving = hosts[0].active.System
	}
	return serving
}

// do runs f between two events, at each of which the host may crash.
func (h *fakeHost) do(f func()) error {
	w := h.w
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range []func(){f, func() {}} {
		if h.name == w.victim {
			if w.events++; w.events == w.crashAt {
				h.down, w.commandDown = w.agentCrashes, w.commandCrashes
				h.running = h.running && !h.down
			}
		}
		if h.down {
			return errDown
		}
		f()
		w.write()
	}
	return nil
}

func (h *fakeHost) report(method string, to System) (r Report) {
	if err := h.fault(method, to); err != nil {
		r.Problems = []string{err.Error()}
	}
	return r
}

func (h *fakeHost) Preflight(_ context.Context, p *Plan) Report {
	r := h.report("Preflight", p.System.other())
	r.Position = &Position{Fingerprint: Fingerprint{Content: h.content}}
	return r
}

func (h *fakeHost) Listen(context.Context, string) Report { return h.report("Listen", Strata) }

func (h *fakeHost) Probe(context.Context, string, map[string][]string) Report {
	return h.report("Probe", Strata)
}

func (h *fakeHost) Rehearse(_ context.Context, next *Plan, _ Fetch) Report {
	r := h.report("Rehearse", next.System)
	if r.Content = h.content; h.hasDiverged(next) {
		r.Differences = "/orders"
	}
	return r
}

func (h *fakeHost) hasDiverged(next *Plan) bool {
	theirs := next.Position.Fingerprint.Content
	return next.System == Strata && theirs != 0 && h.content != 0 && h.content != theirs
}

func (h *fakeHost) Finalize(context.Context) error { h.finalized = true; return nil }

func (h *fakeHost) Fence(_ context.Context, p *Plan) error {
	h.stops++
	if err := h.fault("Fence", p.System); err != nil {
		return err
	}
	return errors.Join(
		h.do(func() { h.running = false }),
		h.do(func() { h.active, h.running = Plan{}, false }))
}

func (h *fakeHost) Position(p *Plan) (at Position, err error) {
	err = h.do(func() {
		at = Position{Index: h.logs[p.ID], Unused: !h.used[p.ID],
			Fingerprint: Fingerprint{Content: h.content}}
	})
	return at, errors.Join(err, h.fault("Position", p.System))
}

func (h *fakeHost) Stage(p *Plan, fetch Fetch, overrule bool) error {
	var staged bool
	if err := h.do(func() { _, staged = h.logs[p.ID] }); err != nil || staged {
		return err
	}
	if err := h.fault("Stage", p.System); err != nil {
		return err
	} else if h.hasDiverged(p) && !overrule {
		return errors.New("/orders differs")
	}
	return fetch(0, func(r io.Reader) error {
		var end uint64
		if _, err := fmt.Fscan(r, &end); err != nil {
			return err
		}
		return h.do(func() { h.logs[p.ID] = end })
	})
}

func (h *fakeHost) Send(w io.Writer, p *Plan, _ tiers.Zxid) error {
	return h.do(func() {
		if p.Source == h.name {
			fmt.Fprint(w, h.logs[p.Previous])
		} else if end, ok := h.logs[p.ID]; ok && h.active.ID != p.ID {
			fmt.Fprint(w, end)
		}
	})
}

func (h *fakeHost) Start(_ context.Context, p *Plan) error {
	if err := h.fault("Start", p.System); err != nil {
		return err
	}
	return errors.Join(h.do(func() { h.active = *p }), h.do(func() { h.running = true }))
}

func (h *fakeHost) Observe(_ context.Context, s System) Observation {
	o := Observation{State: NotRunning}
	h.do(func() {
		if !h.running || h.active.System != s || h.fault("Run", s) != nil {
			return
		} else if o.State = Serving; h.fault("Observe", s) != nil {
			o = Observation{State: NotServing, Detail: "no quorum"}
		}
	})
	return o
}

func (w *fakeEnsemble) Call(ctx context.Context, to string, q *Request) (*Response, error) {
	h := w.hosts[to]
	var lost bool
	if err := h.do(func() { lost = w.commandDown }); err != nil || lost {
		return nil, errDown
	}
	r, err := h.agent.Handle(ctx, q)
	if w.afterCall != nil {
		w.afterCall(h, q, r)
	}
	return r, errors.Join(err, h.do(func() {}))
}

func (w *fakeEnsemble) Fetch(_ context.Context, from string, q *Request) (io.ReadCloser, error) {
	var b bytes.Buffer
	err := w.hosts[from].Send(&b, &q.Plan, q.After)
	return io.NopCloser(&b), err
}

// settle runs each live agent's background loop once.
func (w *fakeEnsemble) settle() {
	for _, h := range w.hosts {
		ctx, cancel := context.WithCancel(w.t.Context())
		cancel()
		h.agent.Run(ctx)
	}
}

func TestCutoverSucceedsAfterConcurrentSwitchesAndAbort(t *testing.T) {
	for range 30 {
		faketime.Test(t, func(t *testing.T) {
			w := newFakeEnsemble(t)
			c := Coordinator{Peers: peers, Transport: w}
			var commands sync.WaitGroup
			commands.Go(func() { c.Switch(t.Context(), Strata, false) })
			commands.Go(func() { c.Switch(t.Context(), Strata, false) })
			commands.Go(func() { c.Abort(t.Context()) })
			commands.Wait()
			if _, err := c.Switch(t.Context(), Strata, false); err != nil || w.write() != Strata {
				t.Errorf("the final cutover failed: %v", err)
			}
		})
	}
}

func TestReportedDowntimeIncludesInterruptedCutover(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		w := newFakeEnsemble(t)
		c := Coordinator{Peers: peers, Transport: w}
		for ballot := range uint64(2) {
			c.step(t.Context(), Request{Step: StepPrepare, Ballot: ballot + 1}, hasPosition)
			time.Sleep(time.Minute)
		}
		for _, h := range w.hosts {
			h.restart()
		}
		if done, err := c.Abort(t.Context()); err != nil || done.Pause != 2*time.Minute {
			t.Errorf("Abort(): pause = %v, error %v, want 2m", done.Pause, err)
		}
	})
}

// Fence moves a data directory aside and prevents a server from recreating it. Unfence puts either
// the original or newly staged data in its place.
func TestFenceBlocksDirectoryAndUnfenceInstallsChosenData(t *testing.T) {
	d := Dir(filepath.Join(t.TempDir(), "version-2"))
	if err := d.Probe(); errors.Is(err, errors.ErrUnsupported) {
		t.Skipf("fences require the atomic exchange of two paths: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(string(d), "log")
	err := errors.Join(os.Mkdir(string(d), 0o700), os.WriteFile(file, []byte("old"), 0o600),
		d.Fence("old"), d.Fence("old"))
	if err != nil || os.MkdirAll(string(d), 0o700) == nil {
		t.Fatalf("the fence does not hold: %v", err)
	}
	if (d+"/").CheckUnfenced() == nil || Dir(d.Parked("old")).CheckUnfenced() != nil {
		t.Error("CheckUnfenced does not identify the fence")
	}
	err = d.Stage("new", func(dir string) error {
		return os.WriteFile(filepath.Join(dir, "log"), []byte("new"), 0o600)
	})
	for _, plan := range []string{"new", "old"} {
		err = errors.Join(err, d.Unfence(plan), d.Unfence(plan))
		if got, _ := os.ReadFile(file); err != nil || string(got) != plan {
			t.Fatalf("log after Unfence(%s) = %q, %v, want that plan's content", plan, got, err)
		}
		err = d.Fence(plan)
	}
}

func TestStagedDataGetsOwnerAndModeOfOriginalDirectory(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("fences require Linux")
	}
	d := Dir(filepath.Join(t.TempDir(), "version-2"))
	const mode = 0o750 | fs.ModeSetgid
	err := os.Mkdir(string(d), 0o700)
	if os.Geteuid() == 0 {
		err = errors.Join(err, os.Chown(string(d), 61001, 61000))
	}
	err = errors.Join(err, os.Chmod(string(d), mode), d.Fence("original"),
		d.Stage("new", func(dir string) error {
			return os.WriteFile(filepath.Join(dir, "snapshot.1"), nil, 0o600)
		}), d.Unfence("new"))
	if err != nil {
		t.Fatal(err)
	}
	owner := func(path string) string {
		out, err := exec.Command("stat", "-c", "%u:%g", path).Output()
		return fmt.Sprint(string(out), err)
	}
	for name, want := range map[string]fs.FileMode{".": mode | fs.ModeDir, "snapshot.1": 0o640} {
		path := filepath.Join(string(d), name)
		if info, err := os.Stat(path); err != nil || info.Mode() != want {
			t.Errorf("stat %s = %v, %v; want mode %v", name, info, err, want)
		}
		if got, want := owner(path), owner(d.Parked("original")); got != want {
			t.Errorf("the owner of %s is %s, want %s", name, got, want)
		}
	}
}

func TestNetworkRequiresClusterKey(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	open := func(keys ...string) *Network {
		file := filepath.Join(t.TempDir(), "key")
		os.WriteFile(file, []byte(strings.Join(keys, "\n")), 0o600)
		n, err := NewNetwork(file, map[string]string{"a": l.Addr().String(), "b": l.Addr().String()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.Close)
		return n
	}
	key, other := peernet.NewKey(), peernet.NewKey()
	n, agent := open(key), newFakeEnsemble(t).hosts["a"].agent
	var server sync.WaitGroup
	server.Go(func() { n.Serve(t.Context(), l, agent) })
	t.Cleanup(server.Wait)
	q := &Request{Step: StepStatus, Peers: peers}
	if _, err := n.Call(t.Context(), "a", q); err != nil {
		t.Error(err)
	}
	if _, err := n.Call(t.Context(), "b", q); err == nil {
		t.Error("an agent responds under another name")
	}
	if _, err := open(other).Call(t.Context(), "a", q); !errors.Is(err, peernet.ErrKey) {
		t.Errorf("the client accepts a server with another key: %v", err)
	}
	if _, err := open(other, key).Call(t.Context(), "a", q); err == nil {
		t.Error("the server accepts a client with another key")
	}
}
