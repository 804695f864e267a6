package feature

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
)

// countTraffic executes the workload through a proxy, and adds the traffic of one sample to r.
func (t *trial) countTraffic(ctx context.Context, r *Result) (err error) {
	var p proxy
	defer p.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	spec := t.Spec
	for _, addr := range []*string{&spec.Go, &spec.HTTP} {
		if *addr, err = p.listen(ctx, *addr); err != nil {
			return err
		}
	}

	return t.execute(ctx, spec, func(op operation) error {
		counted, err := t.sample(op, &p, briefTime)
		if err != nil {
			return fmt.Errorf("count the round trips: %w", err)
		}
		r.Counted, r.Trips, r.Bytes = true, counted.Trips, counted.Bytes
		return nil
	})
}

// proxy counts the TCP payload between a client and a server. It knows no protocol: a round trip is
// data from the server that follows data from the client on the same connection.
type proxy struct {
	trips, bytes atomic.Int64
	wg           sync.WaitGroup // the goroutines exit when the context of listen is canceled
}

// listen returns an address that forwards to target.
func (p *proxy) listen(ctx context.Context, target string) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { l.Close() })
	p.wg.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.forward(ctx, client, target) })
		}
	})
	return l.Addr().String(), nil
}

func (p *proxy) forward(ctx context.Context, client net.Conn, target string) {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}

	var requested atomic.Bool
	p.wg.Go(func() { p.copy(server, client, func() { requested.Store(true) }) })
	p.copy(client, server, func() {
		if requested.Swap(false) {
			p.trips.Add(1)
		}
	})
}

// copy calls onData before it forwards each chunk. It closes to when either connection fails.
func (p *proxy) copy(to, from net.Conn, onData func()) {
	defer to.Close()
	for buf := make([]byte, 16<<10); ; {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		onData()
		p.bytes.Add(int64(n))
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}
