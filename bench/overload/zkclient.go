package overload

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"path"
	"path/filepath"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/zk"
)

// pipelinedReads is the number of requests in flight for each read of the subtree.
const pipelinedReads = 100

// zkClient implements burst.Client with go-zookeeper, and reconnects with the Java client's timing.
// As in Curator, its session is lost when a server reports the expiry, or when the client has been
// disconnected for the session timeout.
type zkClient struct {
	conn *gozk.Conn
	lost chan struct{}
}

func openZKClient(ctx context.Context, spec burst.Spec, i int) (_ burst.Client, err error) {
	var secure *tls.Config
	if spec.TLSDir != "" {
		if secure, err = zk.ClientTLS(filepath.Join(spec.TLSDir, "ca.pem")); err != nil {
			return nil, err
		}
	}
	dial := func(network, addr string, _ time.Duration) (net.Conn, error) {
		dialer := &net.Dialer{Timeout: burst.SessionTimeout / members}
		if secure == nil {
			return dialer.Dial(network, addr)
		}
		return tls.DialWithDialer(dialer, network, addr, secure)
	}
	c := &zkClient{lost: make(chan struct{})}
	conn, events, err := gozk.Connect(spec.Servers, burst.SessionTimeout, gozk.WithDialer(dial),
		gozk.WithHostProvider(&serverRotation{servers: spec.Servers, first: i}),
		gozk.WithEventCallback(c.sessionTracker()), gozk.WithMaxConnBufferSize(4<<10),
		gozk.WithLogInfo(false))
	if err != nil {
		return nil, err
	}
	c.conn = conn
	context.AfterFunc(ctx, conn.Close)
	for range events {
		if c.Connected() {
			return c, nil
		}
	}
	return nil, gozk.ErrClosing
}

// sessionTracker returns a callback that closes c.lost. One goroutine delivers all session events.
func (c *zkClient) sessionTracker() gozk.EventCallback {
	lose := sync.OnceFunc(func() { close(c.lost) })
	var expiry *time.Timer
	var connected bool
	return func(e gozk.Event) {
		switch {
		case e.Type != gozk.EventSession:
		case e.State == gozk.StateExpired:
			lose()
		case e.State == gozk.StateHasSession:
			connected = true
			if expiry != nil {
				expiry.Stop()
			}
		case connected:
			connected = false
			expiry = time.AfterFunc(burst.SessionTimeout, lose)
		}
	}
}

// serverRotation is a gozk.HostProvider that starts at a given server, and pauses for up to a second
// before each further attempt.
type serverRotation struct {
	servers         []string
	first, attempts int
}

func (*serverRotation) Init([]string) error { return nil }
func (*serverRotation) Connected()          {}
func (r *serverRotation) Len() int          { return len(r.servers) }

func (r *serverRotation) Next() (server string, retryStart bool) {
	if r.attempts > 0 {
		time.Sleep(rand.N(time.Second))
	}
	server = r.servers[(r.first+r.attempts)%len(r.servers)]
	r.attempts++
	return server, false
}

func (c *zkClient) Connected() bool { return c.conn.State() == gozk.StateHasSession }

func (c *zkClient) OpenSession(context.Context) (<-chan struct{}, error) { return c.lost, nil }

func (c *zkClient) Lock(_ context.Context, name string) (<-chan struct{}, error) {
	return c.lost, c.create(name, nil, gozk.FlagEphemeral)
}

func (c *zkClient) Watch(_ context.Context, name string) error {
	_, _, _, err := c.conn.GetW(name)
	return err
}

func (c *zkClient) Put(_ context.Context, name string, value []byte) error {
	_, err := c.conn.Set(name, value, -1)
	if errors.Is(err, gozk.ErrNoNode) {
		return c.create(name, value, 0)
	}
	return err
}

// create creates a znode and its parents, unless they exist.
func (c *zkClient) create(name string, value []byte, flags int32) error {
	_, err := c.conn.Create(name, value, flags, gozk.WorldACL(gozk.PermAll))
	switch {
	case errors.Is(err, gozk.ErrNodeExists):
		return nil
	case errors.Is(err, gozk.ErrNoNode):
		if err := c.create(path.Dir(name), nil, 0); err != nil {
			return err
		}
		return c.create(name, value, flags)
	}
	return err
}

func (c *zkClient) ReadSubtree(_ context.Context, name string, count func(int)) error {
	children, _, err := c.conn.Children(name)
	if err != nil {
		return err
	}
	return load.Each(pipelinedReads, func(first int) error {
		for i := first; i < len(children); i += pipelinedReads {
			if _, _, err := c.conn.Get(name + "/" + children[i]); err != nil {
				return err
			}
			count(1)
		}
		return nil
	})
}
