package availability

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
)

// DriverCommand is the subcommand of the benchmark's binary that must call ServeDriver.
const DriverCommand = "deploy-driver"

// cachePeriod separates the reads of a caller's own cache.
const cachePeriod = 250 * ms

// goDriver implements the protocol of driver with Strata's Go API and with DNS.
type goDriver struct {
	outMu sync.Mutex // serializes the lines
	out   io.Writer
	tasks sync.WaitGroup

	mu      sync.Mutex
	callers map[string]goCaller
}

type goCaller struct {
	list   func() []string // returns the instances that the caller would use
	lookup func() error    // sends a request for the instances
}

// ServeDriver runs the Go clients of a rolling deploy until the end of the commands.
func ServeDriver(ctx context.Context, commands io.Reader, w io.Writer) error {
	d := &goDriver{out: w, callers: make(map[string]goCaller)}
	defer d.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lines := bufio.NewScanner(commands)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		switch len(words) {
		case 2:
			d.tasks.Go(func() { d.reportError(words[1], d.lookup(words[1])) })
		case 4:
			d.tasks.Go(func() {
				for ctx.Err() == nil {
					d.reportError(words[1], d.runClient(ctx, words[0], words[1], words[2], words[3]))
					sleep(ctx, time.Second)
				}
			})
		default:
			return fmt.Errorf("invalid driver command %q", lines.Text())
		}
	}
	return lines.Err()
}

func (d *goDriver) reportError(name string, err error) {
	if err != nil {
		d.writeLine(fmt.Sprintf("error %s %q", name, err))
	}
}

func (d *goDriver) lookup(name string) error {
	d.mu.Lock()
	caller, ok := d.callers[name]
	d.mu.Unlock()
	if !ok {
		return fmt.Errorf("unknown caller %q", name)
	}
	if err := caller.lookup(); err != nil {
		return err
	}
	d.writeLine("lookup", name)
	return nil
}

func (d *goDriver) runClient(ctx context.Context, kind, name, service, hosts string) (err error) {
	if server, ok := strings.CutPrefix(hosts, dnsScheme); ok {
		d.runDNSCaller(ctx, name, service, server)
		return nil
	}
	node, err := agent.Open(ctx, agent.Config{
		Members: strings.Split(hosts, ","), Logger: slog.With("client", name),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	dir := "/services/" + service
	if kind == kindCaller {
		return d.runWatcher(ctx, node, name, dir)
	}
	registration, err := discovery.Register(ctx, node, dir, discovery.Instance{Addr: name})
	if err != nil {
		return err
	}
	d.writeLine("registered", name)
	if kind == kindCandidate {
		lead := func(ctx context.Context, _ *lock.Leadership) error {
			<-ctx.Done()
			return nil
		}
		election := lock.NewElection(node, "/locks/"+service)
		d.tasks.Go(func() { d.reportError(name, election.Run(ctx, nil, lead)) })
	}
	d.reportLostSessions(ctx, node, name)
	return registration.Close()
}

func (d *goDriver) runWatcher(ctx context.Context, node *agent.Agent, name, dir string) error {
	watcher, err := discovery.Follow(ctx, node, dir)
	if err != nil {
		return err
	}
	defer watcher.Close()
	d.runCaller(ctx, name, cachePeriod, goCaller{
		list: func() (ids []string) {
			for instance := range watcher.Set().Ready() {
				ids = append(ids, instance.ID)
			}
			return ids
		},
		lookup: func() error {
			_, err := node.Children(ctx, dir)
			return err
		},
	})
	return nil
}

// runCaller polls a caller's list and reports each change, until ctx is done.
func (d *goDriver) runCaller(ctx context.Context, name string, period time.Duration, c goCaller) {
	d.mu.Lock()
	d.callers[name] = c
	d.mu.Unlock()
	var reported []string
	for ; ctx.Err() == nil; sleep(ctx, period) {
		if ids := slices.Sorted(slices.Values(c.list())); !slices.Equal(ids, reported) {
			d.writeLine("cache", name, strings.Join(ids, " "))
			reported = ids
		}
	}
}

// reportLostSessions returns when ctx is done.
func (d *goDriver) reportLostSessions(ctx context.Context, node *agent.Agent, name string) {
	for ; ctx.Err() == nil; sleep(ctx, time.Second) {
		session, err := node.Session(ctx)
		if err != nil {
			continue
		}
		select {
		case <-session.Context().Done():
			d.writeLine(fmt.Sprintf("lost %s %q", name, context.Cause(session.Context())))
		case <-ctx.Done():
		}
	}
}

// writeLine reports one event. If that fails, the benchmark has exited, which also ends the input.
func (d *goDriver) writeLine(words ...any) {
	d.outMu.Lock()
	defer d.outMu.Unlock()
	_, _ = fmt.Fprintln(d.out, words...)
}
