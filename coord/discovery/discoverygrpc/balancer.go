package discoverygrpc

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/base"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/internal/outlier"
	"github.com/strata-coord/strata/internal/notify"
)

// balancerName identifies the balancer in service configs.
const balancerName = "strata_discovery"

const (
	// redialInterval is the longest time between connection attempts to a disconnected instance.
	redialInterval = time.Second
	// warmupTimeout is how long calls wait for the other connection attempts after a channel's
	// first one has succeeded. Without that wait, the instance that connects fastest would get the
	// first calls of every channel, regardless of weights and zones.
	warmupTimeout = 20 * time.Millisecond
)

// gRPC looks up balancers by name, and requires them to be registered during initialization.
func init() { //nolint:gochecknoinits // see above
	balancer.Register(balancerBuilder{})
}

type balancerBuilder struct{}

// Name implements balancer.Builder.
func (balancerBuilder) Name() string { return balancerName }

// Build implements balancer.Builder.
func (balancerBuilder) Build(cc balancer.ClientConn, opts balancer.BuildOptions) balancer.Balancer {
	ctx, stop := context.WithCancel(context.Background())
	b := &serviceBalancer{cc: cc, opts: opts, stop: stop, wake: notify.NewSignal(),
		resolution: new(resolution)}
	b.work.Go(func() { b.run(ctx) })
	return b
}

// serviceBalancer keeps a connection to each ready instance and spreads calls over them.
//
// gRPC's callbacks only record their input and wake run. That goroutine alone opens and closes
// connections and publishes pickers, so a burst of state changes costs one picker.
type serviceBalancer struct {
	cc   balancer.ClientConn
	opts balancer.BuildOptions
	wake notify.Signal
	stop context.CancelFunc
	work sync.WaitGroup
	// outliers is shared by all pickers, so an ejection outlasts a change of the instances or of
	// their connections.
	outliers outlier.Tracker

	mu          sync.Mutex
	resolution  *resolution        // guarded by mu
	addresses   []resolver.Address // guarded by mu; parallel to resolution.instances
	resolverErr error              // guarded by mu
}

// UpdateClientConnState implements balancer.Balancer.
func (b *serviceBalancer) UpdateClientConnState(s balancer.ClientConnState) error {
	b.mu.Lock()
	b.resolution, b.addresses = resolutionOf(s.ResolverState), s.ResolverState.Addresses
	b.resolverErr = nil
	b.mu.Unlock()
	b.wake.Set()
	if len(s.ResolverState.Addresses) == 0 {
		return balancer.ErrBadResolverState
	}
	return nil
}

// ResolverError implements balancer.Balancer.
func (b *serviceBalancer) ResolverError(err error) {
	b.mu.Lock()
	b.resolverErr = err
	b.mu.Unlock()
	b.wake.Set()
}

// UpdateSubConnState implements balancer.Balancer. It is never called: SubConns have listeners.
func (*serviceBalancer) UpdateSubConnState(balancer.SubConn, balancer.SubConnState) {}

// ExitIdle implements balancer.Balancer. The balancer is never idle.
func (*serviceBalancer) ExitIdle() {}

// Close implements balancer.Balancer.
func (b *serviceBalancer) Close() {
	b.stop()
	b.work.Wait()
}

// run maintains the connections until ctx is done, and then closes them.
func (b *serviceBalancer) run(ctx context.Context) {
	var backends map[string]*backend
	var current *picker
	var redial <-chan time.Time // nil while all backends are connected
	var warmupEnd time.Time     // zero while there is no ready connection
	var warmup <-chan time.Time // fires at warmupEnd
	for {
		due := false
		select {
		case <-b.wake:
		case <-warmup:
		case <-redial:
			due, redial = true, nil
		case <-ctx.Done():
			for _, be := range backends {
				be.closeExcept(nil)
			}
			return
		}
		b.mu.Lock()
		res, addresses, resolverErr := b.resolution, b.addresses, b.resolverErr
		b.mu.Unlock()
		backends = b.reconcile(backends, res.instances, addresses)
		for _, be := range backends {
			if connected := be.maintain(due); !connected && redial == nil {
				redial = time.After(redialInterval - rand.N(redialInterval/4))
			}
		}
		conns := readyConns(backends)
		if len(conns) == 0 {
			warmupEnd = time.Time{}
		} else if warmupEnd.IsZero() {
			warmupEnd, warmup = time.Now().Add(warmupTimeout), time.After(warmupTimeout)
		}
		warmingUp := time.Now().Before(warmupEnd) && anyConnecting(backends)
		switch {
		case len(conns) == 0 || warmingUp:
			current = nil
			b.cc.UpdateState(unavailableState(backends, cmp.Or(res.err, resolverErr)))
		case current == nil || current.source != res || !maps.Equal(current.conns, conns):
			// Do not publish a new picker after a mere reconnection attempt, because that would
			// restart the round-robin order.
			current = newPicker(res, conns, &b.outliers)
			b.cc.UpdateState(balancer.State{ConnectivityState: connectivity.Ready, Picker: current})
		}
	}
}

// reconcile returns a backend for each instance, by ID. It closes the backends of instances that
// are no longer listed, and forgets their failures.
func (b *serviceBalancer) reconcile(
	old map[string]*backend, instances []discovery.Instance, addresses []resolver.Address,
) map[string]*backend {
	backends := make(map[string]*backend, len(instances))
	for n := range instances {
		id, address := instances[n].ID, addresses[n]
		if backends[id] != nil {
			continue
		}
		be := old[id]
		if be != nil && be.address.Equal(address) {
			delete(old, id)
		} else {
			be = &backend{parent: b, address: address}
			be.dial()
		}
		backends[id] = be
	}
	for id, be := range old {
		be.closeExcept(nil)
		b.outliers.Remove(id)
	}
	return backends
}

// readyConns returns the connections that can take calls, by instance ID.
func readyConns(backends map[string]*backend) map[string]balancer.SubConn {
	conns := make(map[string]balancer.SubConn, len(backends))
	for id, be := range backends {
		if be.ready != nil {
			conns[id] = be.ready
		}
	}
	return conns
}

// anyConnecting reports whether some backend is neither ready nor has failed yet.
func anyConnecting(backends map[string]*backend) bool {
	for _, be := range backends {
		if be.ready == nil && be.err == nil {
			return true
		}
	}
	return false
}

// unavailableState returns the state of a gRPC channel that cannot send calls. Calls wait as long
// as some backend has not failed yet, and otherwise fail with Unavailable. The given error, if any,
// explains why there are no backends.
func unavailableState(backends map[string]*backend, emptyErr error) balancer.State {
	reason := cmp.Or(emptyErr, discovery.ErrNoInstance).Error()
	for id, be := range backends {
		if be.err == nil {
			return balancer.State{ConnectivityState: connectivity.Connecting,
				Picker: base.NewErrPicker(balancer.ErrNoSubConnAvailable)}
		}
		reason = "no instance is available: " + id + ": " + be.err.Error()
	}
	// Include the connection error only as text. If the picker's error wrapped a gRPC status, gRPC
	// would fail even WaitForReady calls instead of letting them wait.
	return balancer.State{ConnectivityState: connectivity.TransientFailure,
		Picker: base.NewErrPicker(errors.New(reason))}
}
