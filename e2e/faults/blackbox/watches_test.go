//go:build foreign

package blackbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/e2e/faults/internal/check"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const manyWatchCount = 5000

// watchProbe is a ZooKeeper session that records events and responses in wire order, which client
// libraries hide. Like the Java client, it restores its watches after a reconnect. Its methods must
// be called from one goroutine.
type watchProbe struct {
	round   *round
	from    *node // the client whose host and targets it shares
	rng     *rand.Rand
	name    string // unique to the session
	session zkclient.Session
	conn    *zkclient.Conn
	armed   sync.Map // set of paths; updated by the connection's reader
}

func (r *round) newWatchProbe(rng *rand.Rand) *watchProbe {
	from := pick(rng, filter(r.clients, func(n *node) bool { return n.targets != nil })...)
	return &watchProbe{round: r, from: from, rng: rng}
}

func (p *watchProbe) record(kind check.Kind, path string, version int32) {
	now := p.round.now()
	p.round.history.add(check.Op{
		Client: p.name, Kind: kind, Path: path, Version: int64(version), Status: check.OK,
		Call: now, Return: now,
	})
}

func (p *watchProbe) disconnect() {
	if p.conn != nil {
		p.conn.Close()
		p.session, p.conn = p.conn.Session(), nil
	}
}

func (p *watchProbe) connect(ctx context.Context) error {
	if p.conn != nil && p.conn.Lost() == nil {
		return nil
	}
	p.disconnect()
	dialCtx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	p.session.Timeout = 30 * time.Second
	target := pick(p.rng, p.from.targets...)
	conn, err := zkclient.Dial(dialCtx, p.from.host.Dial, target.host.Addr()+clientPort, p.session)
	if errors.Is(err, zkclient.ErrExpired) {
		p.session = zkclient.Session{}
	}
	if err != nil {
		return err
	}
	if id := conn.Session().ID; id != p.session.ID {
		p.name = fmt.Sprintf("%s/probe%s/%#x", p.from, p.round.uniqueValue(), uint64(id))
		p.session = conn.Session()
		p.armed.Clear()
	}
	p.record(check.Connect, target.name, 0)
	conn.OnEvent(func(event jute.WatcherEvent) {
		p.armed.Delete(event.Path)
		p.record(check.Notify, event.Path, 0)
	})
	if err := p.restoreState(ctx, conn); err != nil {
		conn.Close() // Discard its zxid: the watches have not caught up with it.
		return err
	}
	p.conn = conn
	return nil
}

func (p *watchProbe) restoreState(ctx context.Context, conn *zkclient.Conn) error {
	if digest := p.round.digest(); digest != "" {
		auth := jute.AuthRequest{Scheme: "digest", Auth: []byte(digest)}
		if err := roundTrip(ctx, conn, jute.OpAuth, auth.Append(nil), nil); err != nil {
			return err
		}
	}
	none := []string{}
	watches := jute.SetWatches{Since: p.session.Seen, Data: none, Exist: none, Children: none}
	for path := range p.armed.Range {
		watches.Data = append(watches.Data, path.(string))
	}
	return roundTrip(ctx, conn, jute.OpSetWatches, watches.Append(nil, false), nil)
}

// roundTrip sends a request. If it succeeds, handle runs before any later event is delivered.
func roundTrip(
	ctx context.Context, conn *zkclient.Conn, op jute.Opcode, body []byte, handle func([]byte) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, conn.Close)()
	done := make(chan error, 1)
	conn.Send(op, body, func(reply zkclient.Reply) {
		switch {
		case !reply.OK():
			done <- fmt.Errorf("%v: %v", op, &reply)
		case handle != nil:
			done <- handle(reply.Body)
		default:
			done <- nil
		}
	})
	return <-done
}

func (p *watchProbe) get(ctx context.Context, path string, watch bool, then func(int32)) error {
	if err := p.connect(ctx); err != nil {
		return err
	}
	return p.getConnected(ctx, path, watch, then)
}

// getConnected does not reconnect, so calls may run concurrently.
func (p *watchProbe) getConnected(
	ctx context.Context, path string, watch bool, then func(int32),
) error {
	request := jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: watch}
	return roundTrip(ctx, p.conn, request.Op, request.Append(nil), func(body []byte) error {
		var stat jute.Stat
		d := jute.NewDecoder(body)
		d.Buffer()
		if err := stat.Decode(d); err != nil {
			return err
		}
		if then != nil {
			then(stat.Version)
		}
		return nil
	})
}

func (p *watchProbe) ping(ctx context.Context) error {
	return p.get(ctx, "/config/heartbeat", false, nil)
}

func (p *watchProbe) isArmed(path string) bool {
	_, armed := p.armed.Load(path)
	return armed
}

// arm sets a watch on each path that has none pending.
func (p *watchProbe) arm(ctx context.Context, paths ...string) error {
	if err := p.connect(ctx); err != nil {
		return err
	}
	return concurrently(paths, func(path string) error {
		if p.isArmed(path) {
			return nil
		}
		return p.getConnected(ctx, path, true, func(version int32) {
			p.armed.Store(path, true)
			p.record(check.Arm, path, version)
		})
	})
}

// warmCache reads each path twice, so that an agent serves later watches from its cache.
func (p *watchProbe) warmCache(ctx context.Context, paths []string) error {
	if err := p.connect(ctx); err != nil {
		return err
	}
	return concurrently(slices.Repeat(paths, 2), func(path string) error {
		return p.getConnected(ctx, path, false, nil)
	})
}

// observe reads path, which always has the same version as watched.
func (p *watchProbe) observe(ctx context.Context, path, watched string) error {
	return p.get(ctx, path, false, func(version int32) {
		p.record(check.Observe, watched, version)
	})
}

// runWatchOrder watches one znode and polls another while a transaction changes both.
func (r *round) runWatchOrder(ctx context.Context, rng *rand.Rand, parent string) {
	pair := []string{r.path(parent + "/left"), r.path(parent + "/right")}
	if r.ensure(ctx, r.createMode(rng), pair...) != nil {
		return // The recovery check reports lasting unavailability.
	}
	p := r.newWatchProbe(rng)
	defer p.disconnect()
	var writes sync.WaitGroup
	defer writes.Wait()
	for sleep(ctx, seconds(rng, 0.1, 0.8)) {
		order := shuffled(rng, pair)
		watched, polled := order[0], order[1]
		if p.arm(ctx, watched) != nil {
			continue
		}
		writes.Go(func() { r.observer.call(ctx, "multiset", r.uniqueValue(), pair[0], pair[1]) })
		if rng.IntN(4) == 0 {
			// A strong read advances the zxid from which the watches resume.
			sleep(ctx, seconds(rng, 0, 0.005))
			p.get(ctx, "/locks", false, nil)
			p.disconnect()
			sleep(ctx, 50*time.Millisecond)
		}
		for range 20 {
			if p.observe(ctx, polled, watched) != nil || !p.isArmed(watched) {
				break
			}
		}
	}
}

// withManyWatches watches thousands of values while inject runs. It then changes a sample of them
// and waits for the events.
func (r *round) withManyWatches(ctx context.Context, rng *rand.Rand, inject func() error) error {
	paths := make([]string, manyWatchCount)
	for i := range paths {
		paths[i] = fmt.Sprint("/config/tenant", i)
	}
	if err := concurrently(slices.Collect(slices.Chunk(paths, 500)), func(chunk []string) error {
		return r.ensure(ctx, "open", chunk...)
	}); err != nil {
		return fmt.Errorf("create watched values: %w", err)
	}
	p := r.newWatchProbe(rng)
	defer p.disconnect()
	for chunk := range slices.Chunk(paths, 50) {
		if err := eventually(ctx, func() error { return p.warmCache(ctx, chunk) }); err != nil {
			return fmt.Errorf("read watched values: %w", err)
		}
	}
	sleep(ctx, 2*time.Second) // Agents fill their caches in the background.

	// Pipelined reads can bypass the cache, so the watches are set one at a time.
	for _, path := range paths {
		if err := eventually(ctx, func() error { return p.arm(ctx, path) }); err != nil {
			return fmt.Errorf("set watches: %w", err)
		}
	}
	injecting, cancel := context.WithCancel(ctx)
	var keepalive sync.WaitGroup
	keepalive.Go(func() {
		for sleep(injecting, time.Second) {
			p.ping(ctx)
		}
	})
	err := inject()
	cancel()
	keepalive.Wait()
	return errors.Join(err, r.triggerWatches(ctx, p, shuffled(rng, paths)[:200]))
}

func (r *round) triggerWatches(ctx context.Context, p *watchProbe, sample []string) error {
	if err := eventually(ctx, func() error {
		return r.observer.call(ctx, append([]string{"multiset", "1"}, sample...)...).err()
	}); err != nil {
		return fmt.Errorf("change watched values: %w", err)
	}
	return eventually(ctx, func() error {
		err := p.ping(ctx)
		if lost := filter(sample, p.isArmed); err == nil && len(lost) > 0 {
			return fmt.Errorf("%s lost %d watch events, including %s", p.name, len(lost), lost[0])
		}
		return err
	})
}
