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
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/scenario"
	"github.com/strata-coord/strata/coord/discovery"

	"github.com/strata-coord/strata/bench/child"
)

const (
	// checked is how often an instance is.
	checked = time.Second
	// neighbours are instances of the service that never crash.
	neighbours = 9
	crashing   = "/services/crashing"
)

// beInstance is a service until ctx ends. It writes its address, and registers itself if it gets
// those of members.
func beInstance(ctx context.Context, members []string, w io.Writer) error {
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
		r, err := discovery.Register(ctx, a, crashing, discovery.Instance{Addr: l.Addr().String()})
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

// crash measures for how long callers call an instance that was killed.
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
	b.say("measuring crash detection by a sidecar health check")
	beside, err := b.crashes(ctx, servers.Members(), false)
	if err != nil {
		return err
	}
	b.say("measuring crash detection by caller health checks")
	confirmed, err := b.crashes(ctx, servers.Members(), true,
		discovery.Confirm(discovery.TCP("", checked)))
	if err != nil {
		return err
	}
	what := fmt.Sprintf("time until %d agents avoid a killed instance, maximum (%v checks)",
		b.callers, checked)
	aim := milliseconds(checked + 200*time.Millisecond)
	t.Line(what, milliseconds(at(beside, 100)), aim, "ms")
	t.Line("  with health checks by the callers", milliseconds(at(confirmed, 100)), aim, "ms")
	return nil
}

// crashes kills instances, one after the other, and returns when the last caller knew each time.
// Either they register themselves, or this program does so while they are well.
func (b *bench) crashes(
	ctx context.Context, members []string, themselves bool, opts ...discovery.Option,
) (took []time.Duration, err error) {
	beside, err := agent.Open(ctx, agent.Config{Members: members})
	if err != nil {
		return nil, err
	}
	defer beside.Close()
	for range neighbours {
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
		r, err := discovery.Register(ctx, beside, crashing,
			discovery.Instance{Addr: l.Addr().String()})
		if err != nil {
			return nil, err
		}
		defer r.Close()
	}
	callers, leave, err := follow(ctx, b.callers, members, opts...)
	defer leave()
	if err != nil {
		return nil, err
	}
	for range b.plan.crashes {
		t, err := crashOnce(ctx, beside, callers, themselves, members)
		if err != nil {
			return nil, err
		}
		took = append(took, t)
	}
	return took, nil
}

// follow has so many agents follow the service. leave ends them.
func follow(
	ctx context.Context, n int, members []string, opts ...discovery.Option,
) (all []*discovery.Watcher, leave func(), err error) {
	var agents []*agent.Agent
	leave = func() {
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
			return all, leave, err
		}
		agents = append(agents, a)
		w, err := discovery.Follow(ctx, a, crashing, opts...)
		if err != nil {
			return all, leave, err
		}
		all = append(all, w)
	}
	return all, leave, nil
}

// crashOnce starts an instance and kills it at any time between two checks.
func crashOnce(
	ctx context.Context, beside *agent.Agent, callers []*discovery.Watcher,
	themselves bool, members []string,
) (_ time.Duration, err error) {
	args := []string{"discovery", "instance"}
	if themselves {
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
	if !themselves {
		r, err := discovery.Register(ctx, beside, crashing,
			discovery.Instance{Addr: addr, Check: discovery.HTTP("/", checked)})
		if err != nil {
			return 0, err
		}
		defer r.Close()
	}
	gets := func(calls bool) error { // until all callers call it, or none does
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
	if err := gets(true); err != nil {
		return 0, err
	}
	pause(ctx, checked+rand.N(checked))
	began := time.Now()
	instance.Kill()
	err = gets(false)
	return time.Since(began), err
}

// pause waits; false if ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
