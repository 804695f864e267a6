package discoverygrpc

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/serviceconfig"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// retryInterval is the longest pause before a refused read of the service is retried.
	retryInterval = time.Second
	// resumeTimeout is how long a gRPC channel that leaves idle mode waits for the cluster before
	// it uses the last known instances.
	resumeTimeout = time.Second
	// An update of a channel takes time in proportion to the instances, and each of them may report
	// its load once a second. Updates that change no address are therefore separated by
	// pausePerInstance times the number of instances, up to maxPause.
	pausePerInstance = 500 * time.Microsecond
	maxPause         = time.Second
)

// Scheme is the URI scheme of gRPC targets that name a service, as in strata:///services/api.
const Scheme = "strata"

// Builder is a gRPC resolver.Builder for Strata services. It must not be modified or copied after
// first use.
//
// gRPC closes the resolver of an idle channel. The Builder therefore keeps the last known set of
// each service, for channels that leave idle mode while the service cannot be read.
//
// With TLS, servers need a certificate for the last element of the target, such as "api", unless
// the client sets another name with grpc.WithAuthority.
type Builder struct {
	// Node is a *coord.Node or an *agent.Agent. It must stay open while the Builder is in use.
	Node discovery.Reader
	// Options are passed to discovery.Follow.
	Options []discovery.Option
	// Port names the gRPC port in Instance.Ports. Instances without it are skipped. If it is empty,
	// Instance.Addr is used.
	Port string
	// ServiceConfig is an optional gRPC service config in JSON, for example with a retry policy.
	// Use it instead of grpc.WithDefaultServiceConfig, which the resolver's config overrides.
	//
	// A loadBalancingConfig in it replaces this package's balancer, so weights and zones are
	// ignored. gRPC's reconnect backoff then applies too, so limit it with grpc.WithConnectParams.
	ServiceConfig string

	lastKnown sync.Map // *discovery.Set by service path
}

var _ resolver.AuthorityOverrider = (*Builder)(nil)

// Scheme implements resolver.Builder.
func (*Builder) Scheme() string { return Scheme }

// OverrideAuthority implements resolver.AuthorityOverrider. It uses the service's name as the
// authority.
func (*Builder) OverrideAuthority(t resolver.Target) string { return path.Base(t.URL.Path) }

// Build implements resolver.Builder.
func (b *Builder) Build(
	t resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions,
) (resolver.Resolver, error) {
	if t.URL.Host != "" || !tiers.ValidPath(t.URL.Path) || t.URL.Path == "/" {
		return nil, fmt.Errorf("resolve %s: want a target like %s:///services/api: %w", &t.URL,
			Scheme, tiers.ErrBadArguments)
	}
	r := &serviceResolver{builder: b, dir: t.URL.Path, conn: conn}
	var err error
	if r.config, r.emptyConfig, err = b.parseConfigs(conn); err != nil {
		return nil, fmt.Errorf("resolve %s: %w", &t.URL, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.work.Go(func() { r.run(ctx) })
	return r, nil
}

// parseConfigs returns two gRPC service configs: one for normal use, and one for when no instance
// is ready. The second always selects this package's balancer, because other load-balancing
// policies hide the resolver's error from callers.
func (b *Builder) parseConfigs(
	conn resolver.ClientConn,
) (config, emptyConfig *serviceconfig.ParseResult, err error) {
	const policyKey = "loadBalancingConfig"
	var fields map[string]any
	if b.ServiceConfig != "" {
		if err := json.Unmarshal([]byte(b.ServiceConfig), &fields); err != nil {
			return nil, nil, fmt.Errorf("Builder.ServiceConfig is not a JSON object: %w", err)
		}
	}
	if fields == nil {
		fields = make(map[string]any)
	}
	_, customPolicy := fields[policyKey]
	fields[policyKey] = []any{map[string]any{balancerName: struct{}{}}}
	text, err := json.Marshal(fields)
	if err != nil {
		return nil, nil, err
	}
	emptyConfig = conn.ParseServiceConfig(string(text))
	config = emptyConfig
	if customPolicy {
		config = conn.ParseServiceConfig(b.ServiceConfig)
	}
	return config, emptyConfig, cmp.Or(config.Err, emptyConfig.Err)
}

// serviceResolver sends the ready instances of a service to one channel.
type serviceResolver struct {
	builder             *Builder
	dir                 string
	conn                resolver.ClientConn
	config, emptyConfig *serviceconfig.ParseResult // see Builder.parseConfigs

	stop context.CancelFunc
	work sync.WaitGroup
}

// run follows the service until ctx is done.
func (r *serviceResolver) run(ctx context.Context) {
	w := r.follow(ctx)
	if w == nil {
		return
	}
	defer w.Close()

	changed, urgent := notify.NewSignal(), notify.NewSignal()
	var latest atomic.Pointer[discovery.Set]
	r.work.Go(func() {
		for change := range w.Changes(ctx) {
			r.builder.lastKnown.Store(r.dir, change.Set)
			previous := latest.Swap(change.Set)
			if previous == nil || r.changesAddresses(previous, change) {
				urgent.Set()
			} else {
				changed.Set()
			}
		}
	})

	var pause <-chan time.Time
	var batch notify.Signal // changed, or nil during a pause
	for {
		select {
		case <-urgent:
		case <-batch:
		case <-pause:
			batch = changed
			continue
		case <-ctx.Done():
			return
		}
		set := latest.Load()
		r.publish(r.resolve(set))
		batch = nil
		pause = time.After(min(time.Duration(set.Len())*pausePerInstance, maxPause))
	}
}

// changesAddresses reports whether a change may affect which addresses receive calls. Delaying it
// could send calls to an instance that has shut down.
func (r *serviceResolver) changesAddresses(previous *discovery.Set, change discovery.Change) bool {
	return len(change.Added) > 0 || len(change.Removed) > 0 ||
		slices.ContainsFunc(change.Updated, func(i *discovery.Instance) bool {
			was := previous.Get(i.ID)
			return was.Ready() != i.Ready() || was.AddrOf(r.builder.Port) != i.AddrOf(r.builder.Port)
		})
}

// follow opens a watcher, or returns nil when ctx is done. It retries failures itself, because gRPC
// never rebuilds the resolver of an active channel.
func (r *serviceResolver) follow(ctx context.Context) *discovery.Watcher {
	for {
		w, err := r.tryFollow(ctx)
		if err == nil || ctx.Err() != nil {
			return w
		}
		r.publishFallback(err)
		if retry.Sleep(ctx, retryInterval-rand.N(retryInterval/4)) != nil {
			return nil
		}
	}
}

// tryFollow calls discovery.Follow, which blocks while the cluster is unreachable. If the service
// has been read before, calls are held up for no longer than resumeTimeout.
func (r *serviceResolver) tryFollow(ctx context.Context) (*discovery.Watcher, error) {
	if r.lastKnown() != nil {
		returned := make(chan struct{})
		var fallback sync.WaitGroup
		defer fallback.Wait() // the fallback must not overwrite a newer set
		defer close(returned)
		fallback.Go(func() {
			select {
			case <-returned:
			case <-time.After(resumeTimeout):
				r.publishFallback(fmt.Errorf("no response from the cluster within %v: %w",
					resumeTimeout, tiers.ErrUnavailable))
			}
		})
	}
	return discovery.Follow(ctx, r.builder.Node, r.dir, r.builder.Options...)
}

// lastKnown returns the service's latest instances that any resolver of the Builder has seen, or
// nil.
func (r *serviceResolver) lastKnown() *discovery.Set {
	value, _ := r.builder.lastKnown.Load(r.dir)
	set, _ := value.(*discovery.Set)
	return set
}

// publishFallback gives gRPC the last known instances while the service cannot be read. If there
// are none, it reports the reason instead.
func (r *serviceResolver) publishFallback(cause error) {
	res := &resolution{}
	if set := r.lastKnown(); set != nil && !set.FailClosed() {
		res = r.resolve(set)
	}
	if len(res.instances) == 0 {
		res.err = fmt.Errorf("resolve %s: %w", r.dir, cause)
	}
	r.publish(res)
}

// resolve returns the instances that are ready and have the port named in Builder.Port, in
// random order.
func (r *serviceResolver) resolve(set *discovery.Set) *resolution {
	res := &resolution{options: r.builder.Options}
	seen := make(map[string]bool)
	for i := range set.Ready() {
		addr := i.AddrOf(r.builder.Port)
		if addr == "" || seen[addr] {
			continue
		}
		seen[addr] = true
		res.instances = append(res.instances, pickable(addr, i))
	}
	if len(res.instances) > 0 {
		// Balancers dial in this order, and a new channel's first calls can use only the
		// connections that are established first.
		rand.Shuffle(len(res.instances), func(a, b int) {
			res.instances[a], res.instances[b] = res.instances[b], res.instances[a]
		})
		return res
	}
	_, err := set.Pick()
	if err == nil {
		err = fmt.Errorf("no ready instance has an address for port %q: %w", r.builder.Port,
			discovery.ErrNoInstance)
	}
	if set.Err() != nil {
		err = fmt.Errorf("%w: %w", err, set.Err())
	}
	res.err = fmt.Errorf("resolve %s: %w", r.dir, err)
	return res
}

// publish sends res to the channel. An empty address list closes the channel's connections, whereas
// an error alone would leave them in use.
func (r *serviceResolver) publish(res *resolution) {
	state := resolver.State{
		ServiceConfig: r.config, Attributes: attributes.New(resolutionKey{}, res),
	}
	for n := range res.instances {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: res.instances[n].ID})
	}
	if res.err != nil {
		state.ServiceConfig = r.emptyConfig
	}
	_ = r.conn.UpdateState(state) // an error requests polling, which the watch makes unnecessary
	if res.err != nil {
		r.conn.ReportError(res.err) // for channels that ignore the resolver's service config
	}
}

// ResolveNow implements resolver.Resolver. It does nothing, because changes are pushed.
func (*serviceResolver) ResolveNow(resolver.ResolveNowOptions) {}

// Close implements resolver.Resolver.
func (r *serviceResolver) Close() {
	r.stop()
	r.work.Wait()
}

// resolution is the resolver's input to the balancer. It is immutable once published.
type resolution struct {
	// instances holds the instance for each entry of resolver.State.Addresses. They are not stored
	// in the addresses, which gRPC replaces when it connects through a proxy.
	instances []discovery.Instance
	options   []discovery.Option
	err       error // why instances is empty
}

// resolutionKey is the key of a *resolution in resolver.State.Attributes.
type resolutionKey struct{}

// resolutionOf returns the instances that this package's resolver attached to the state. Addresses
// from another resolver get equal weights.
func resolutionOf(state resolver.State) *resolution {
	res, ok := state.Attributes.Value(resolutionKey{}).(*resolution)
	if ok && len(res.instances) == len(state.Addresses) {
		return res
	}
	res = new(resolution)
	for _, address := range state.Addresses {
		res.instances = append(res.instances, pickable(address.Addr, new(discovery.Instance)))
	}
	return res
}

// pickable returns a healthy instance that is used only for load balancing. Its ID is the given
// address, and it copies the fields of i that affect balancing.
func pickable(addr string, i *discovery.Instance) discovery.Instance {
	return discovery.Instance{ID: addr, Addr: addr, Weight: i.Weight, Zone: i.Zone, Load: i.Load,
		Since: i.Since}
}
