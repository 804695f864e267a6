package discovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/scenario"
	"github.com/strata-coord/strata/coord/discovery"
)

const (
	// checkInterval is the interval between health checks.
	checkInterval = time.Second
	// healthyInstances is the number of instances that never crash.
	healthyInstances = 9
	crashService     = "/services/crashing"
)

// runInstance serves HTTP until ctx is canceled, and writes its address. If members is not empty,
// it also registers itself.
func runInstance(ctx context.Context, members []string, w io.Writer) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	if len(members) > 0 {
		a, err := agent.Open(ctx, agent.Config{Members: members})
		if err != nil {
			return err
		}
		defer a.Close()
		r, err := discovery.Register(ctx, a, crashService, discovery.Instance{Addr: l.Addr().String()})
		if err != nil {
			return err
		}
		defer r.Close()
	}
	if _, err := fmt.Fprintln(w, l.Addr()); err != nil {
		return err
	}
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// crash measures how long callers keep routing to a killed instance.
func (b *bench) crash(ctx context.Context, t *scenario.Table) (err error) {
	dir, err := os.MkdirTemp(b.work, "discovery-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	servers, err := cluster.Start(ctx, cluster.Strata(b.strata), 3, b.port,
		filepath.Join(dir, "servers"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, servers.Stop()) }()
	b.logf("measuring crash detection by a sidecar health check")
	sidecar, err := b.crashes(ctx, servers.Members(), false)
	if err != nil {
		return err
	}
	b.logf("measuring crash detection by caller health checks")
	confirmed, err := b.crashes(ctx, servers.Members(), true,
		discovery.Confirm(discovery.TCP("", checkInterval)))
	if err != nil {
		return err
	}
	what := fmt.Sprintf("time until %d agents avoid a killed instance, maximum (%v checks)",
		b.callers, checkInterval)
	target := milliseconds(checkInterval + 200*time.Millisecond)
	t.Line(what, milliseconds(percentile(sidecar, 100)), target, "ms")
	t.Line("  with health checks by the callers", milliseconds(percentile(confirmed, 100)), target, "ms")
	return nil
}

// crashes kills instances one at a time, and returns the time until the last caller avoided each.
// Unless they register themselves, a sidecar registers them with a health check.
func (b *bench) crashes(
	ctx context.Context, members []string, selfRegistered bool, opts ...discovery.Option,
) (took []time.Duration, err error) {
	sidecar, err := agent.Open(ctx, agent.Config{Members: members})
	if err != nil {
		return nil, err
	}
	defer sidecar.Close()
	for range healthyInstances {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				c.Close()
			}
		}()
		r, err := discovery.Register(ctx, sidecar, crashService,
			discovery.Instance{Addr: l.Addr().String()})
		if err != nil {
			return nil, err
		}
		defer r.Close()
	}
	callers, closeAll, err := follow(ctx, b.callers, members, opts...)
	defer closeAll()
	if err != nil {
		return nil, err
	}
	for range b.plan.crashes {
		t, err := crashOnce(ctx, sidecar, callers, selfRegistered, members)
		if err != nil {
			return nil, err
		}
		took = append(took, t)
	}
	return took, nil
}

// follow starts n agents that watch the service. closeAll stops them.
func follow(
	ctx context.Context, n int, members []string, opts ...discovery.Option,
) (all []*discovery.Watcher, closeAll func(), err error) {
	var agents []*agent.Agent
	closeAll = func() {
		var work sync.WaitGroup
		for _, w := range all {
			work.Go(w.Close)
		}
		work.Wait()
		for _, a := range agents {
			work.Go(func() { _ = a.Close() })
		}
		work.Wait()
	}
	for i := range n {
		k := i % len(members)
		a, err := agent.Open(ctx, agent.Config{Members: members[k : k+1]})
		if err != nil {
			return all, closeAll, err
		}
		agents = append(agents, a)
		w, err := discovery.Follow(ctx, a, crashService, opts...)
		if err != nil {
			return all, closeAll, err
		}
		all = append(all, w)
	}
	return all, closeAll, nil
}

// crashOnce starts an instance, kills it at a random time between two health checks, and returns
// the time until all callers avoid it.
func crashOnce(
	ctx context.Context, sidecar *agent.Agent, callers []*discovery.Watcher,
	selfRegistered bool, members []string,
) (_ time.Duration, err error) {
	args := []string{"discovery", "instance"}
	if selfRegistered {
		args = append(args, members...)
	}
	instance, err := child.StartSelf(ctx, args...)
	if err != nil {
		return 0, err
	}
	defer instance.Kill()
	addr, err := instance.ReadLine()
	if err != nil {
		return 0, fmt.Errorf("start the instance: %w", err)
	}
	if !selfRegistered {
		r, err := discovery.Register(ctx, sidecar, crashService,
			discovery.Instance{Addr: addr, Check: discovery.HTTP("/", checkInterval)})
		if err != nil {
			return 0, err
		}
		defer r.Close()
	}
	awaitRouting := func(calls bool) error { // waits until all callers use, or avoid, the instance
		for _, w := range callers {
			for {
				i := w.Set().Get(addr)
				if (i != nil && i.State.TakesCalls()) == calls {
					break
				}
				if !pause(ctx, time.Millisecond) {
					return context.Cause(ctx)
				}
			}
		}
		return nil
	}
	if err := awaitRouting(true); err != nil {
		return 0, err
	}
	pause(ctx, checkInterval+rand.N(checkInterval))
	began := time.Now()
	instance.Kill()
	err = awaitRouting(false)
	return time.Since(began), err
}

// pause waits for d. It returns false if ctx is canceled first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
