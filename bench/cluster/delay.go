package cluster

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// proxyHost is the address of the delay proxies. Each uses the port number of its target.
	proxyHost = "127.0.0.2"
	// maxDelayedChunks limits the data that a proxy holds per connection and direction.
	maxDelayedChunks = 4096
	chunkSize        = 64 << 10
)

// WithRoundTrip returns a Kind whose members reach each other through proxies that add the given
// round-trip time. Client connections are not delayed.
func (k Kind) WithRoundTrip(d time.Duration) Kind {
	k.roundTrip = d
	return k
}

// delayProxy forwards TCP and UDP traffic after a fixed delay in each direction. Unlike netem, it
// needs neither privileges nor a kernel module. It does not delay TCP handshakes.
type delayProxy struct {
	delay  time.Duration
	target string
	stop   context.CancelFunc
	wg     sync.WaitGroup
}

func startDelayProxy(listen, target string, delay time.Duration) (*delayProxy, error) {
	tcp, err := net.Listen("tcp", listen)
	if err != nil {
		return nil, err
	}
	udp, err := net.ListenPacket("udp", listen)
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	udpTarget, err := net.ResolveUDPAddr("udp", target)
	if err != nil {
		return nil, errors.Join(err, tcp.Close(), udp.Close())
	}
	ctx, stop := context.WithCancel(context.Background())
	context.AfterFunc(ctx, func() { tcp.Close(); udp.Close() })
	p := &delayProxy{delay: delay, target: target, stop: stop}
	p.wg.Go(func() {
		for {
			conn, err := tcp.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.forwardTCP(ctx, conn) })
		}
	})
	// Gossip replies go to the sender's advertised address, so UDP needs only one direction.
	p.wg.Go(func() {
		p.copy(func(b []byte) (int, error) {
			n, _, err := udp.ReadFrom(b)
			return n, err
		}, func(b []byte) (int, error) { return udp.WriteTo(b, udpTarget) })
	})
	return p, nil
}

// forwardTCP connects a client to the target until either side disconnects.
func (p *delayProxy) forwardTCP(ctx context.Context, client net.Conn) {
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		client.Close()
		return
	}
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	context.AfterFunc(ctx, func() { client.Close(); server.Close() })
	p.wg.Go(func() {
		defer disconnect()
		p.copy(client.Read, server.Write)
	})
	p.copy(server.Read, client.Write)
}

// copy writes each chunk p.delay after reading it, until a read fails. It keeps reading in the
// meantime, so that the delay does not limit throughput.
func (p *delayProxy) copy(read, write func([]byte) (int, error)) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	timer, err := newPreciseTimer()
	if err != nil {
		return // out of file descriptors: the peer sees a broken link
	}
	defer timer.close()
	chunks := make(chan chunk, maxDelayedChunks)
	p.wg.Go(func() {
		defer close(chunks)
		for buf := make([]byte, chunkSize); ; {
			n, err := read(buf)
			if err != nil {
				return
			}
			chunks <- chunk{bytes.Clone(buf[:n]), time.Now().Add(p.delay)}
		}
	})
	for c := range chunks {
		timer.sleepUntil(c.due)
		_, _ = write(c.data) // the opposite direction detects a broken connection
	}
}

// close disconnects all clients and waits for the proxy's goroutines.
func (p *delayProxy) close() {
	p.stop()
	p.wg.Wait()
}
