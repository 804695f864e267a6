package main

import (
	"context"
	"net"
	"os"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
)

// delayedNetwork wraps a network and delays all writes, preserving their order.
type delayedNetwork struct {
	peernet.Network
	delay time.Duration
}

func (f delayedNetwork) Listen(addr string) (net.Listener, error) {
	l, err := f.Network.Listen(addr)
	if err != nil {
		return nil, err
	}
	return delayedListener{l, f.delay}, nil
}

type delayedListener struct {
	net.Listener
	delay time.Duration
}

func (l delayedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return newDelayedConn(c, l.delay), nil
}

// Dial takes one round trip.
func (f delayedNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	select {
	case <-time.After(2 * f.delay):
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	c, err := f.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return newDelayedConn(c, f.delay), nil
}

func (f delayedNetwork) ListenPacket(addr string) (net.PacketConn, error) {
	c, err := f.Network.ListenPacket(addr)
	if err != nil {
		return nil, err
	}
	return delayedPacketConn{c, f.delay}, nil
}

type delayedPacketConn struct {
	net.PacketConn
	delay time.Duration
}

func (p delayedPacketConn) WriteTo(b []byte, to net.Addr) (int, error) {
	late := append([]byte(nil), b...)
	time.AfterFunc(p.delay, func() { _, _ = p.PacketConn.WriteTo(late, to) }) // a packet may be lost
	return len(b), nil
}

// delayedConn delays the writes to a connection.
type delayedConn struct {
	net.Conn
	delay time.Duration
	wake  chan struct{} // capacity 1
	done  chan struct{} // closed by Close

	mu     sync.Mutex
	queue  []chunk // guarded by mu
	err    error   // error of an earlier write; guarded by mu
	closed sync.Once
}

type chunk struct {
	b   []byte
	due time.Time
}

func newDelayedConn(c net.Conn, delay time.Duration) *delayedConn {
	f := &delayedConn{Conn: c, delay: delay, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go f.deliver() // exits on Close
	return f
}

func (f *delayedConn) Write(b []byte) (int, error) {
	f.mu.Lock()
	err := f.err
	f.queue = append(f.queue, chunk{append([]byte(nil), b...), time.Now().Add(f.delay)})
	f.mu.Unlock()
	if err != nil {
		return 0, err
	}
	select {
	case <-f.done:
		return 0, net.ErrClosed
	case f.wake <- struct{}{}:
	default:
	}
	return len(b), nil
}

func (f *delayedConn) deliver() {
	for {
		f.mu.Lock()
		var next *chunk
		if len(f.queue) > 0 {
			next = &f.queue[0]
		}
		f.mu.Unlock()
		if next == nil {
			select {
			case <-f.wake:
				continue
			case <-f.done:
				return
			}
		}
		select {
		case <-time.After(time.Until(next.due)):
		case <-f.done:
			return
		}
		_, err := f.Conn.Write(next.b)
		f.mu.Lock()
		f.queue = f.queue[1:]
		f.err = err
		f.mu.Unlock()
	}
}

// SetWriteDeadline does nothing, because writes never block.
func (f *delayedConn) SetWriteDeadline(time.Time) error { return nil }

func (f *delayedConn) SetDeadline(t time.Time) error {
	if err := f.Conn.SetReadDeadline(t); err != nil && !os.IsTimeout(err) {
		return err
	}
	return nil
}

func (f *delayedConn) Close() error {
	f.closed.Do(func() { close(f.done) })
	return f.Conn.Close()
}
