package peernet

import (
	"context"
	"net"
	"time"
)

// MaxRoundTrip is the round-trip time from which a peer counts as unreachable. It limits a TCP
// connection attempt: TCP retransmits a lost SYN after 1, 3 and 7 seconds, so a new attempt notices
// the end of a partition sooner than a long one.
const MaxRoundTrip = 2 * time.Second

// handshakeRoundTrips covers TLS, the cluster key, the member's identity and one request.
const handshakeRoundTrips = 5

type dialTimer struct {
	*time.Timer
	timeout time.Duration
}

type dialTimerKey struct{}

// WithDialTimeout limits one dial through a Port, including its handshakes. When the TCP connection
// is established, the timeout restarts and grows with the time that this took. A slow link
// therefore gets more time than a paused process, whose kernel accepts connections immediately.
func WithDialTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := dialTimer{time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) }), timeout}
	return context.WithValue(ctx, dialTimerKey{}, t), func() {
		t.Stop()
		cancel(nil)
	}
}

// connect opens a TCP connection, and adjusts the timeout of WithDialTimeout if ctx has one.
func (p *Port) connect(ctx context.Context, addr string) (net.Conn, error) {
	t, ok := ctx.Value(dialTimerKey{}).(dialTimer)
	if !ok || !t.Stop() {
		return p.network.Dial(ctx, addr)
	}
	begun := time.Now()
	defer func() { t.Reset(t.timeout + handshakeRoundTrips*time.Since(begun)) }()
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	return p.network.Dial(ctx, addr)
}
