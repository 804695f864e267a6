package cutover

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

const (
	// recoveryLimit is the longest outage that an interruption may cause, including a fallback.
	recoveryLimit = time.Minute
	// keepAliveInterval is that of the TCP connections of Network.
	keepAliveInterval = 15 * time.Second
)

// liveEnsemble is a fakeEnsemble whose agents run, and whose messages and steps take time. As in a
// real network, a step continues if its sender is lost, and a lost host never responds.
type liveEnsemble struct {
	*fakeEnsemble
	work    sync.WaitGroup
	servers map[string]*process // guarded by fakeEnsemble.mu
	// The following fields must be set before start.
	delays map[string]time.Duration // the durations of Host methods, by "Method server"
	// onEvent, if not nil, is called when a request arrives, when it has been executed, and when a
	// download begins, which has no step.
	onEvent func(from *process, to string, step Step)
}

// process is a command or an agent. It implements Transport.
type process struct {
	w      *liveEnsemble
	name   string // empty for a command
	ctx    context.Context
	kill   context.CancelFunc
	agent  *Agent
	opened sync.Map      // the servers to which the process has connected
	resume chan struct{} // if not nil, the process is paused until it is closed; guarded by w.mu
	link   link          // guarded by w.mu
}

// link describes the connections of a process that are interrupted until a given time.
type link struct {
	servers []string
	until   time.Time
	// oneWay lets requests arrive, and delays only their responses. Otherwise a new request fails
	// if it needs a connection, and is delayed if that is open.
	oneWay, open bool
}

// cut interrupts connections of p.
func (p *process) cut(l link) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	p.link = l
}

// outage returns the link of p, and for how long it will not reach the named server.
func (p *process) outage(to string) (link, time.Duration) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	if !slices.Contains(p.link.servers, to) {
		return p.link, 0
	}
	return p.link, time.Until(p.link.until)
}

// withLiveEnsemble is withEnsemble for a liveEnsemble. The test must call start.
func withLiveEnsemble(t *testing.T, to System, test func(*testing.T, *liveEnsemble)) {
	withEnsemble(t, to, func(t *testing.T, f *fakeEnsemble, _ *Coordinator) {
		f.unsupervised = true
		w := &liveEnsemble{
			fakeEnsemble: f, servers: make(map[string]*process), delays: make(map[string]time.Duration),
		}
		t.Cleanup(w.work.Wait)
		test(t, w)
	})
}

func (w *liveEnsemble) newProcess(name string) *process {
	p := &process{w: w, name: name}
	p.ctx, p.kill = context.WithCancel(w.t.Context())
	return p
}

func (w *liveEnsemble) start() {
	for _, p := range peers {
		w.boot(p.Name)
	}
}

// boot starts a host's agent, and its ZooKeeper unless that is fenced.
func (w *liveEnsemble) boot(name string) {
	p, h := w.newProcess(name), w.hosts[name]
	var err error
	p.agent, err = NewAgent(AgentConfig{
		Name: name, Peers: peers, File: filepath.Join(w.dir, name), Host: slowHost{h, p}, Transport: p,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.servers[name], h.down, h.running = p, false, h.active.System == ZooKeeper
	w.work.Go(func() { p.agent.Run(p.ctx) })
}

func (w *liveEnsemble) server(name string) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.servers[name]
}

func (w *liveEnsemble) loseHost(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.servers[name].kill()
	w.hosts[name].down, w.hosts[name].running = true, false
}

// serving returns the system that acknowledges a write, or "".
func (w *liveEnsemble) serving() System {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.write()
}

func (w *liveEnsemble) status() []Result {
	return w.newProcess("").coordinator().Status(w.t.Context())
}

// isSettled reports whether all servers that are up serve the same plan, outside of a switch.
func (w *liveEnsemble) isSettled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	plans := make(map[string]bool)
	for name, h := range w.hosts {
		if r := w.servers[name].agent.record.Load(); !h.down {
			if r.Promised != 0 || r.Tentative || !h.running {
				return false
			}
			plans[r.Plan.ID] = true
		}
	}
	return len(plans) == 1 && w.write() != ""
}

// awaitRecovery returns the system that serves once the servers have ended the switch.
func (w *liveEnsemble) awaitRecovery(t *testing.T, limit time.Duration) System {
	t.Helper()
	time.Sleep(100 * time.Millisecond) // deliver the requests in flight
	polltest.Until(t, "the servers have ended the switch", 250*time.Millisecond, limit, w.isSettled)
	return w.serving()
}

// command runs a new command that switches to the given system.
func (w *liveEnsemble) command(to System) (Outcome, error) {
	return w.newProcess("").coordinator().Switch(w.t.Context(), to, true)
}

// abandonAfter runs a command that is killed once a majority has completed the step.
func (w *liveEnsemble) abandonAfter(last Step, to System) {
	p := w.newProcess("")
	c := p.coordinator()
	c.Progress = func(s Step) {
		if s == last {
			p.kill()
		}
	}
	c.Switch(p.ctx, to, true)
}

func (p *process) coordinator() *Coordinator { return &Coordinator{Peers: peers, Transport: p} }

// pause blocks the messages of p until resume is called. Its timers continue to run.
func (p *process) pause() (resume func()) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	paused := make(chan struct{})
	p.resume = paused
	return func() { close(paused) }
}

func (p *process) awaitResume() {
	p.w.mu.Lock()
	resume := p.resume
	p.w.mu.Unlock()
	if resume != nil {
		select {
		case <-resume:
		case <-p.ctx.Done():
		}
	}
}

// exchange runs handle on the named server, and waits for it. Each link has its own latency, so
// that an interruption can separate the servers.
func (p *process) exchange(ctx context.Context, to string, step Step, handle func(*process)) error {
	w, latency := p.w, time.Duration(1+to[0]-'a')*time.Millisecond
	if to == p.name {
		latency = 0
	}
	p.awaitResume()
	if err := retry.Sleep(ctx, latency); err != nil {
		return err
	}
	if l, left := p.outage(to); left > dialTimeout && !l.oneWay && !l.open {
		return cmp.Or(retry.Sleep(ctx, dialTimeout), errNotSent)
	} else if left > 0 && !l.oneWay && retry.Sleep(ctx, left) != nil {
		return ctx.Err()
	}
	server, done := w.server(to), make(chan struct{})
	if server.ctx.Err() == nil {
		p.opened.Store(server, true)
	} else if _, ok := p.opened.Load(server); !ok {
		return cmp.Or(retry.Sleep(ctx, dialTimeout), errNotSent)
	}
	notify := func() {
		if w.onEvent != nil {
			w.onEvent(p, to, step)
		}
	}
	if server.ctx.Err() == nil && p.ctx.Err() == nil {
		w.work.Go(func() {
			notify()
			if server.ctx.Err() == nil {
				handle(server)
			}
			notify()
			if server.ctx.Err() == nil {
				close(done)
			}
		})
	}
	for {
		select {
		case <-done:
		case <-ctx.Done():
		case <-time.After(keepAliveInterval):
			if w.server(to) != server {
				return errDown // the host has rebooted, and resets the connection
			}
			continue
		}
		if _, left := p.outage(to); left > 0 {
			retry.Sleep(ctx, left)
		}
		p.awaitResume()
		return ctx.Err()
	}
}

func (p *process) Call(ctx context.Context, to string, request *Request) (*Response, error) {
	q := *request
	var r *Response
	var failed error
	err := p.exchange(ctx, to, q.Step, func(server *process) {
		stepCtx, cancel := context.WithCancel(server.ctx)
		defer cancel()
		if q.Step == StepReady {
			defer context.AfterFunc(ctx, cancel)()
		}
		r, failed = server.agent.Handle(stepCtx, &q)
	})
	if err != nil {
		return nil, err
	}
	return r, failed
}

func (p *process) Fetch(ctx context.Context, from string, q *Request) (io.ReadCloser, error) {
	r, w := io.Pipe()
	p.w.work.Go(func() {
		var failed error
		err := p.exchange(ctx, from, "", func(server *process) { failed = server.agent.Send(w, q) })
		if err == nil {
			err = failed
		}
		w.CloseWithError(err)
	})
	return r, nil
}

// slowHost adds liveEnsemble.delays to a fakeHost.
type slowHost struct {
	*fakeHost
	p *process
}

func (h slowHost) wait(method string) error {
	return retry.Sleep(h.p.ctx, 10*time.Millisecond+h.p.w.delays[method+" "+h.name])
}

func (h slowHost) Fence(ctx context.Context, p *Plan) error {
	if err := h.wait("Fence"); err != nil {
		return err
	}
	return h.fakeHost.Fence(ctx, p)
}

func (h slowHost) Send(w io.Writer, p *Plan, after tiers.Zxid) error {
	if err := h.wait("Send"); err != nil {
		return err
	}
	var data bytes.Buffer // fakeHost.Send holds the ensemble's lock, so it must not block
	if err := h.fakeHost.Send(&data, p, after); err != nil {
		return err
	}
	_, err := data.WriteTo(w)
	return err
}

func (h slowHost) Start(ctx context.Context, p *Plan) error {
	if err := h.wait("Start"); err != nil {
		return err
	}
	return h.fakeHost.Start(ctx, p)
}
