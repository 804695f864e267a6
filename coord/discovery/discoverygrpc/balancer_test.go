package discoverygrpc_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// The tests in this file run on fake time.

const (
	callTimeout   = time.Second
	firstEjection = 10 * time.Second
)

// fleet is a service of several instances on an in-memory network.
type fleet struct {
	t *testing.T
	tree
	instances []*fakeInstance
}

type fakeInstance struct {
	server
	listener  *bufconn.Listener
	dialDelay time.Duration
	hangs     atomic.Bool   // unary calls get no response
	code      atomic.Uint32 // the status of unary calls
}

func withFleet(t *testing.T, size int, f func(*testing.T, *fleet), opts ...grpc.ServerOption) {
	t.Helper()
	faketime.Test(t, func(t *testing.T) {
		x := &fleet{t: t, tree: newTree(t)}
		for n := range size {
			i := &fakeInstance{listener: bufconn.Listen(1 << 12)}
			i.addr = fmt.Sprintf("host%d:1", n)
			i.grpc = grpc.NewServer(append(opts, grpc.UnaryInterceptor(i.intercept))...)
			grpc_health_v1.RegisterHealthServer(i.grpc, health.NewServer())
			go i.grpc.Serve(i.listener)
			defer i.grpc.Stop()
			x.instances = append(x.instances, i)
			x.put(t, &i.server, "")
		}
		f(t, x)
	})
}

func (i *fakeInstance) intercept(
	ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	i.calls.Add(1)
	if i.hangs.Load() {
		<-ctx.Done()
		<-time.After(time.Millisecond) // let the caller give up first
	}
	if err := status.Error(codes.Code(i.code.Load()), "injected"); err != nil {
		return nil, err
	}
	return next(ctx, request)
}

// channel is a client of a fleet.
type channel struct {
	t *testing.T
	*grpc.ClientConn
	grpc_health_v1.HealthClient
}

// connect returns a channel, which the caller must close.
func (x *fleet) connect(config string, opts ...discovery.Option) channel {
	conn, err := grpc.NewClient("strata://"+dir,
		grpc.WithResolvers(&discoverygrpc.Builder{Node: x, Options: opts, ServiceConfig: config}),
		grpc.WithContextDialer(x.dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		x.t.Fatal(err)
	}
	return channel{x.t, conn, grpc_health_v1.NewHealthClient(conn)}
}

func (x *fleet) dial(ctx context.Context, addr string) (net.Conn, error) {
	for _, i := range x.instances {
		if i.addr != addr {
			continue
		}
		select {
		case <-time.After(i.dialDelay):
		case <-ctx.Done():
		}
		return i.listener.DialContext(ctx)
	}
	return nil, fmt.Errorf("unknown address %s", addr)
}

// countFailures makes n calls, one after another, and returns how many fail.
func (c channel) countFailures(n int, timeout time.Duration) (failed int) {
	for range n {
		ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
		if _, err := c.Check(ctx, nil); err != nil {
			failed++
		}
		cancel()
	}
	return failed
}

// wantCalls makes ten concurrent calls, and checks how many of them i receives.
func (c channel) wantCalls(i *fakeInstance, want int32, when string) {
	c.t.Helper()
	i.calls.Store(0)
	var calls sync.WaitGroup
	for range 10 {
		calls.Go(func() { c.countFailures(1, callTimeout) })
	}
	calls.Wait()
	if got := i.calls.Load(); got != want {
		c.t.Errorf("%s: %s received %d of 10 calls, want %d", when, i.addr, got, want)
	}
}

// eject makes i hang, and calls the service until one call has timed out.
func (c channel) eject(i *fakeInstance) {
	c.t.Helper()
	i.hangs.Store(true)
	if failed := c.countFailures(10, callTimeout); failed != 1 {
		c.t.Fatalf("%d of 10 calls failed after %s fell silent, want 1", failed, i.addr)
	}
}

// watchAll opens a stream to each of two instances, and receives its first message.
func (c channel) watchAll(ctx context.Context) {
	c.t.Helper()
	for range 2 {
		stream, err := c.Watch(ctx, nil)
		if err == nil {
			_, err = stream.Recv()
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

// withPair runs f with a channel to a service of two instances, and the first of them.
func withPair(
	t *testing.T, f func(*testing.T, *fleet, channel, *fakeInstance), opts ...grpc.ServerOption,
) {
	t.Helper()
	withFleet(t, 2, func(t *testing.T, x *fleet) {
		c := x.connect("")
		defer c.Close()
		defer advance(time.Second) // for the handlers of calls that have timed out
		f(t, x, c, x.instances[0])
	}, opts...)
}

func TestSilentInstanceIsEjectedUntilItRecovers(t *testing.T) {
	t.Parallel()
	withPair(t, func(_ *testing.T, _ *fleet, c channel, a *fakeInstance) {
		c.eject(a)
		advance(firstEjection - time.Second)
		c.wantCalls(a, 0, "during the ejection")
		advance(time.Second)
		c.wantCalls(a, 1, "after the ejection")
		a.hangs.Store(false)
		advance(2*firstEjection - time.Second)
		c.wantCalls(a, 0, "during the second ejection")
		advance(time.Second)
		c.countFailures(2, callTimeout)
		c.wantCalls(a, 5, "after a successful trial")
	})
}

func TestEndlessStreamDoesNotKeepRecoveredInstanceEjected(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, _ *fleet, c channel, a *fakeInstance) {
		c.eject(a)
		a.hangs.Store(false)
		advance(firstEjection)
		c.watchAll(t.Context())
		c.countFailures(2, callTimeout)
		c.wantCalls(a, 5, "beside a stream")
	})
}

func TestTimeoutFromServiceConfigEjectsInstance(t *testing.T) {
	t.Parallel()
	withFleet(t, 2, func(t *testing.T, x *fleet) {
		c := x.connect(`{"methodConfig":[{"name":[{}],"timeout":"1s"}]}`)
		defer c.Close()
		x.instances[0].hangs.Store(true)
		if failed := c.countFailures(10, time.Minute); failed != 1 {
			t.Errorf("%d of 10 calls failed, want 1", failed)
		}
		advance(time.Second)
	})
}

func TestEjectionOutlastsNewPickers(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, x *fleet, c channel, a *fakeInstance) {
		c.eject(a)
		x.put(t, &a.server, `,"meta":{"weight":"2"}`)
		advance(time.Millisecond)
		c.wantCalls(a, 0, "after a change of weight")
		advance(5 * time.Second)
		c.wantCalls(a, 0, "after the connections were renewed")
	}, grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: 4 * time.Second}))
}

func TestEjectionEndsWithRegistration(t *testing.T) {
	t.Parallel()
	const first, second = `,"since":"1999-01-01T00:00:00Z"`, `,"since":"1999-02-01T00:00:00Z"`
	for name, updates := range map[string][]string{
		"the instance leaves and returns": {first + `,"state":"draining"`, first},
		"the registration is replaced":    {second},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(t *testing.T, x *fleet, c channel, a *fakeInstance) {
				x.put(t, &a.server, first)
				c.eject(a)
				a.hangs.Store(false)
				for _, update := range updates {
					x.put(t, &a.server, update)
					advance(time.Second)
				}
				c.wantCalls(a, 5, "after the update")
			})
		})
	}
}

func TestAnsweredAndAbandonedCallsDoNotEjectInstance(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, _ *fleet, c channel, a *fakeInstance) {
		for _, code := range []codes.Code{codes.DeadlineExceeded, codes.Unavailable, codes.OK} {
			a.code.Store(uint32(code))
			c.countFailures(2, callTimeout)
			c.wantCalls(a, 5, "after status "+code.String())
		}

		ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
		defer cancel()
		c.watchAll(ctx)
		advance(callTimeout)
		c.wantCalls(a, 5, "after the deadline of a stream with a message")

		a.hangs.Store(true)
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			time.AfterFunc(callTimeout, cancel)
			c.Check(ctx, nil)
		}
		c.countFailures(2, time.Millisecond)
		a.hangs.Store(false)
		c.wantCalls(a, 5, "after a cancellation and a short deadline")
	})
}

func TestOnlyNewStreamReadmitsEjectedInstance(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, _ *fleet, c channel, a *fakeInstance) {
		ctx, cancel := context.WithCancel(t.Context())
		c.watchAll(ctx)
		c.eject(a)
		cancel()
		advance(time.Millisecond)
		c.wantCalls(a, 0, "after the end of an older stream")

		advance(firstEjection)
		a.hangs.Store(false)
		ctx, cancel = context.WithCancel(t.Context())
		c.watchAll(ctx)
		cancel()
		advance(time.Millisecond)
		c.wantCalls(a, 5, "after the end of a trial stream")
	})
}

func TestEjectedInstanceIsLastResort(t *testing.T) {
	t.Parallel()
	withPair(t, func(_ *testing.T, x *fleet, c channel, a *fakeInstance) {
		c.eject(a)
		x.instances[1].grpc.Stop()
		advance(time.Second)
		c.wantCalls(a, 10, "without another connected instance")
	})
}

func TestCallsAreSpreadAfterSharedStall(t *testing.T) {
	t.Parallel()
	withPair(t, func(_ *testing.T, x *fleet, c channel, a *fakeInstance) {
		for _, stalled := range []bool{true, false} {
			for _, i := range x.instances {
				i.hangs.Store(stalled)
			}
			c.countFailures(4, callTimeout)
		}
		c.wantCalls(a, 5, "after the stall")
	})
}

// Each channel makes one call. Chance alone fails a case less than once in a billion runs.
func TestFirstCallsOfNewChannelsAreBalanced(t *testing.T) {
	t.Parallel()
	const channels = 80
	for _, tc := range []struct {
		name, config string
		zone         string
		dialDelay    time.Duration // of the second instance
		min, max     int32         // calls to the second instance
	}{
		{name: "one instance connects faster", dialDelay: 5 * time.Millisecond, min: 12, max: 68},
		{name: "another zone connects faster", zone: "b", dialDelay: 5 * time.Millisecond,
			min: channels, max: channels},
		{name: "one instance drops packets", dialDelay: time.Hour},
		{name: "pick_first", config: `{"loadBalancingConfig":[{"pick_first":{}}]}`, min: 12, max: 68},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withFleet(t, 2, func(t *testing.T, x *fleet) {
				b := x.instances[1]
				b.dialDelay = tc.dialDelay
				x.put(t, &b.server, `,"meta":{"zone":"b"}`)
				for range channels {
					c := x.connect(tc.config, discovery.InZone(tc.zone))
					if c.countFailures(1, 25*time.Millisecond) > 0 {
						t.Error("the first call failed")
					}
					c.Close()
				}
				if got := b.calls.Load(); got < tc.min || got > tc.max {
					t.Errorf("%s received %d of %d calls, want %d to %d", b.addr, got, channels,
						tc.min, tc.max)
				}
			})
		})
	}
}

func TestFirstCallDoesNotWaitForFailedInstance(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, _ *fleet, c channel, a *fakeInstance) {
		a.listener.Close()
		if c.countFailures(1, time.Millisecond) > 0 {
			t.Error("the first call failed, although each instance has accepted or refused the dial")
		}
	})
}
