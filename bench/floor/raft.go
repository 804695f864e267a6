package floor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
)

// bare is a hashicorp/raft cluster without a state machine. It batches the values of callers into
// log entries, and keeps at most entriesInFlight entries in flight.
type bare struct {
	members        []*raft.Raft
	close          []func() error
	strataTimeouts bool // use the timeouts of Strata instead of the defaults of hashicorp/raft

	mu      sync.Mutex
	waiting []chan error // one channel per value that is not yet in an entry; guarded by mu
	wake    chan struct{}
}

const (
	entryValues     = 1024
	entriesInFlight = 3
)

// These are the timeouts that Strata's strong tier passes to hashicorp/raft by default.
const (
	strataHeartbeatTimeout = 500 * time.Millisecond // also the election and leader lease timeout
	strataCommitTimeout    = 250 * time.Millisecond
)

// measureIdle reports the mean CPU use per member of a cluster that receives no writes.
func measureIdle(ctx context.Context, spec load.Spec, out *load.Out) (err error) {
	b := &bare{strataTimeouts: true}
	defer func() { err = errors.Join(err, b.stop()) }()
	if _, err := b.start(ctx, spec.Dir, spec.Members); err != nil {
		return err
	}
	share, err := cluster.IdleCPU(ctx, []int{os.Getpid()}, spec.Warmup, spec.Duration)
	if err != nil {
		return err
	}
	return out.Result(load.Result{Count: int64(spec.Members), Seconds: spec.Duration.Seconds(),
		Values: map[string]float64{"idle": share / float64(spec.Members)}}, nil)
}

func commit(ctx context.Context, spec load.Spec, out *load.Out) (err error) {
	b := &bare{wake: make(chan struct{}, 1)}
	defer func() { err = errors.Join(err, b.stop()) }()
	leader, err := b.start(ctx, spec.Dir, spec.Members)
	if err != nil {
		return err
	}
	proposing, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { b.propose(proposing, leader, spec.Size) })
	defer work.Wait()
	defer stop()
	return load.RunCallers(spec, out, func(int, *rand.Rand) (time.Duration, error) {
		began, done := time.Now(), make(chan error, 1)
		b.mu.Lock()
		b.waiting = append(b.waiting, done)
		b.mu.Unlock()
		select {
		case b.wake <- struct{}{}:
		default:
		}
		select {
		case err := <-done:
			return time.Since(began), err
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	})
}

// start starts n members and returns the leader once it is elected.
func (b *bare) start(ctx context.Context, dir string, n int) (*raft.Raft, error) {
	var all raft.Configuration
	for i := range n {
		name := fmt.Sprint("bare", i+1)
		transport, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, 10*time.Second, io.Discard)
		if err != nil {
			return nil, err
		}
		b.close = append(b.close, transport.Close)
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(path, 0o755); err != nil {
			return nil, err
		}
		log, err := wal.Open(path, wal.WithLogger(hclog.NewNullLogger()))
		if err != nil {
			return nil, err
		}
		b.close = append(b.close, log.Close)
		cache, err := raft.NewLogCache(64, log)
		if err != nil {
			return nil, err
		}
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = raft.ServerID(name), hclog.NewNullLogger()
		if b.strataTimeouts {
			c.HeartbeatTimeout, c.ElectionTimeout = strataHeartbeatTimeout, strataHeartbeatTimeout
			c.LeaderLeaseTimeout, c.CommitTimeout = strataHeartbeatTimeout, strataCommitTimeout
		}
		member, err := raft.NewRaft(c, noopFSM{}, cache, raft.NewInmemStore(),
			raft.NewDiscardSnapshotStore(), transport)
		if err != nil {
			return nil, err
		}
		b.members = append(b.members, member)
		all.Servers = append(all.Servers, raft.Server{ID: c.LocalID, Address: transport.LocalAddr()})
	}
	if err := b.members[0].BootstrapCluster(all).Error(); err != nil {
		return nil, err
	}
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for {
		for _, m := range b.members {
			if m.State() == raft.Leader {
				return m, nil
			}
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (b *bare) stop() error {
	var errs []error
	for _, m := range b.members {
		errs = append(errs, m.Shutdown().Error())
	}
	for _, f := range b.close {
		errs = append(errs, f())
	}
	return errors.Join(errs...)
}

// propose batches waiting values into entries and submits them until ctx is canceled.
func (b *bare) propose(ctx context.Context, leader *raft.Raft, size int) {
	slots := make(chan struct{}, entriesInFlight)
	var flights sync.WaitGroup
	defer flights.Wait()
	for {
		select {
		case <-b.wake:
		case <-ctx.Done():
			return
		}
		for {
			slots <- struct{}{}
			b.mu.Lock()
			n := min(len(b.waiting), entryValues)
			entry := b.waiting[:n:n]
			b.waiting = b.waiting[n:]
			b.mu.Unlock()
			if n == 0 {
				<-slots
				break
			}
			committed := leader.Apply(make([]byte, n*size), 0)
			flights.Go(func() {
				err := committed.Error()
				<-slots
				for _, done := range entry {
					done <- err
				}
			})
		}
	}
}

// noopFSM is a state machine that ignores every entry.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("snapshots are not supported")
}
func (noopFSM) Restore(r io.ReadCloser) error { return r.Close() }
