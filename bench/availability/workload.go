package availability

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	writerCount = 30
	readerCount = 15
	holderCount = 12

	// requestPeriod separates the requests of one client. Many slow clients keep the load constant
	// when latency rises, although each has only one request in flight.
	requestPeriod  = 3 * time.Second
	listPeriod     = time.Second
	defaultSession = 10 * time.Second
	valueSize      = 100
	ephemeralSize  = 300 // about the size of a service registration

	// Strata's default routes put serviceDir in the eventual tier, configKey in the readonly tier,
	// and the rest in the strong tier.
	configKey  = "/config/load"
	loadKey    = "/load"
	lockDir    = "/locks/held"
	serviceDir = "/services/api"
)

// workload runs the clients of one trial, each in its own goroutine:
//
//   - Writers and readers send requests on a fixed schedule.
//   - Holders own a lock and registrations, and only ping.
//   - Observers, one fixed to each member, list the locks and registrations.
type workload struct {
	bed    *testbed
	system system
	fault  fault
	log    *slog.Logger

	locks, registrations *inventory
	expired              atomic.Int64           // the number of holders that have lost a session
	firstListing         [memberCount]time.Time // of all registrations, by role

	// Once finishing is set, each holder and observer checks its state one last time. confirmed
	// waits for those checks, after which the observers exit.
	finishing atomic.Bool
	confirmed sync.WaitGroup
	holders   sync.WaitGroup
}

func (w *workload) newClient(at role, timeout time.Duration) *client {
	if w.fault.tick > 0 {
		timeout = min(timeout, 20*w.fault.tick) // the servers' limit
	}
	return &client{
		protocol: w.system.newSession(), dial: w.bed.network.Hosts[clientHost].Dial,
		servers: w.bed.cluster.Servers(), server: w.bed.index(at), timeout: timeout,
	}
}

// start returns when every running member lists all locks and registrations, and fails if setup is
// canceled first. Canceling ctx stops the holders and observers.
func (w *workload) start(ctx, setup context.Context) error {
	w.locks = newInventory(lockDir, holderCount)
	w.registrations = newInventory(serviceDir, holderCount*cmp.Or(w.fault.registrations, 1))
	for _, at := range members {
		if err := w.createParents(setup, at); err != nil {
			return err
		}
	}
	w.bed.kill(w.fault.absent)
	holdersAt := w.fault.holdersAt
	if holdersAt == nil {
		holdersAt = members
	}
	var group errgroup.Group
	for i := range holderCount {
		c := w.newClient(holdersAt[i%len(holdersAt)], cmp.Or(w.fault.session, defaultSession))
		group.Go(func() error {
			err := w.acquire(setup, c, i)
			c.nextPing = time.Now().Add(c.timeout / 3 * time.Duration(i) / holderCount)
			w.confirmed.Add(1)
			w.holders.Go(func() { w.hold(ctx, c) })
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("create the locks and registrations: %w", err)
	}
	for _, at := range members {
		c := w.newClient(at, defaultSession)
		c.servers, c.server = []string{c.servers[c.server]}, 0
		if !slices.Contains(w.fault.absent, at) {
			if err := c.retry(setup, func() error { return w.checkComplete(c) }); err != nil {
				return err
			}
		}
		w.confirmed.Go(func() { w.observe(ctx, c, at) })
	}
	return nil
}

// createParents ensures that a member has the persistent znodes, even those of the eventual tier.
func (w *workload) createParents(ctx context.Context, at role) error {
	c := w.newClient(at, defaultSession)
	defer c.disconnect()
	paths := []string{loadKey, "/locks", lockDir, "/services", serviceDir, "/config", configKey}
	for _, path := range paths {
		if err := c.retry(ctx, func() error { return c.create(path, nil, false) }); err != nil {
			return fmt.Errorf("create %s: %w", path, err)
		}
	}
	return nil
}

func (w *workload) acquire(ctx context.Context, c *client, holder int) error {
	for _, v := range []*inventory{w.locks, w.registrations} {
		for i := holder; i < len(v.names); i += holderCount {
			path, value := v.dir+"/"+v.names[i], randomValue(i, ephemeralSize)
			if err := c.retry(ctx, func() error { return c.create(path, value, true) }); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *workload) checkComplete(c *client) error {
	for _, v := range []*inventory{w.locks, w.registrations} {
		names, err := c.list(v.dir)
		if err != nil {
			return fmt.Errorf("list %s: %w", v.dir, err)
		}
		if len(names) != len(v.names) {
			return fmt.Errorf("%s has %d of %d children before the fault", v.dir, len(names), len(v.names))
		}
	}
	return nil
}

func (w *workload) hold(ctx context.Context, c *client) {
	defer c.disconnect()
	for ctx.Err() == nil && !c.expired {
		c.idle(ctx, time.Now().Add(time.Second))
		if w.finishing.Load() && c.attempt(ctx, c.timeout/3, c.ping) == nil {
			break
		}
	}
	if c.expired {
		w.expired.Add(1)
		w.log.Info("a holder lost its session")
	}
	// The session must outlive the observers' last listings.
	w.confirmed.Done()
	for ctx.Err() == nil && !c.expired {
		c.idle(ctx, time.Now().Add(time.Second))
	}
}

func (w *workload) observe(ctx context.Context, c *client, at role) {
	defer c.disconnect()
	sizes := make(map[string]int) // of each directory's previous listing, or -1 if it failed
	for last := false; !last && ctx.Err() == nil; {
		c.idle(ctx, time.Now().Add(listPeriod))
		last = w.finishing.Load()
		for _, v := range []*inventory{w.registrations, w.locks} {
			size := -1
			err := c.attempt(ctx, requestDeadline, func() error {
				names, err := c.list(v.dir)
				if err == nil {
					v.observe(names)
					size = len(names)
				}
				return err
			})
			if v == w.registrations && size == len(v.names) && w.firstListing[at].IsZero() {
				w.firstListing[at] = time.Now()
			}
			if size != sizes[v.dir] {
				w.log.Info("listing changed", "server", c.servers[0], "dir", v.dir, "size", size, "err", err)
			}
			sizes[v.dir] = size
			last = last && err == nil
		}
	}
}

// rejoinTime returns the time from origin until the absent members listed all registrations, or
// until now if one never did. The observers must have exited.
func (w *workload) rejoinTime(origin time.Time) (longest time.Duration) {
	for _, at := range w.fault.absent {
		longest = max(longest, cmp.Or(w.firstListing[at], time.Now()).Sub(origin))
	}
	return longest
}

// loadLog holds the requests of each kind of client.
type loadLog struct{ writes, reads, readonlyReads []request }

// runLoad runs the writers and readers from the start of the warm-up until origin+window.
func (w *workload) runLoad(ctx context.Context, origin time.Time, window time.Duration) loadLog {
	var group sync.WaitGroup
	start := func(n int, op func(c *client, i int) error) [][]request {
		logs := make([][]request, n)
		for i := range n {
			c := w.newClient(members[i%memberCount], defaultSession)
			first := requestPeriod*time.Duration(i)/time.Duration(n) - w.fault.warmUpLength()
			group.Go(func() {
				defer c.disconnect()
				logs[i] = runSchedule(ctx, c, origin, first, window, func() error { return op(c, i) })
			})
		}
		return logs
	}
	small, large := randomValue(0, valueSize), randomValue(0, cmp.Or(w.fault.largeValue, valueSize))
	writeLogs := start(writerCount, func(c *client, i int) error {
		if i == 0 {
			return c.write(loadKey, large)
		}
		return c.write(loadKey, small)
	})
	readLogs := start(readerCount, func(c *client, _ int) error { return c.read(loadKey) })
	var readonlyLogs [][]request
	if w.fault.readonly && w.system.kind.Name != etcd {
		readonlyLogs = start(readerCount, func(c *client, _ int) error { return c.read(configKey) })
	}
	group.Wait()
	return loadLog{
		slices.Concat(writeLogs...), slices.Concat(readLogs...), slices.Concat(readonlyLogs...),
	}
}

// runSchedule retries each request until its deadline. It also records the requests that it could
// not send in time, so the total depends neither on latency nor on how quickly a server fails.
func runSchedule(
	ctx context.Context, c *client, origin time.Time, first, end time.Duration, op func() error,
) []request {
	var requests []request
	for due := first; due < end; due += requestPeriod {
		c.idle(ctx, origin.Add(due))
		r := request{due: due}
		for !r.acknowledged && ctx.Err() == nil && time.Since(origin) < due+requestDeadline {
			r.acknowledged = c.attempt(ctx, requestDeadline, op) == nil
		}
		r.finished = time.Since(origin)
		requests = append(requests, r)
	}
	return requests
}

// randomValue returns incompressible data.
func randomValue(seed, size int) []byte {
	random := rand.New(rand.NewPCG(1, uint64(seed)))
	value := make([]byte, size)
	for i := range value {
		value[i] = byte(random.Uint32())
	}
	return value
}
