package resolver

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// fallbackDelay is how long a connection attempt runs before the next address is dialed in
// parallel. It is the default of net.Dialer.
const fallbackDelay = 300 * time.Millisecond

// DialFunc connects to an address of the form IP:PORT.
type DialFunc func(ctx context.Context, addr string) (net.Conn, error)

// Dial connects to addr, whose host may be a name, and returns the first connection that succeeds.
// It dials a name's next address after a failure or after fallbackDelay, and alternates between the
// IP versions (RFC 8305). If a lookup finishes meanwhile, its addresses replace the remaining ones.
//
// If all attempts fail, Dial returns the error of the first, as net.Dialer does. If the name has no
// known address, the error wraps a *net.DNSError.
func (r *Resolver) Dial(ctx context.Context, addr string, dial DialFunc) (net.Conn, error) {
	host, port, ok := nameIn(addr)
	if !ok {
		return dial(ctx, addr)
	}
	s := r.await(ctx, host)
	if len(s.IPs) == 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: s.Err}
	}
	ctx, cancel := context.WithCancel(ctx)
	d := &race{dial: dial, port: port, queue: interleave(s.IPs), results: make(chan attempt)}
	defer d.finish()
	defer cancel()

	var firstErr error
	for d.startNext(ctx); d.running > 0; d.startNext(ctx) {
		var fallback <-chan time.Time
		if len(d.queue) > 0 {
			fallback = time.After(fallbackDelay)
		}
		select {
		case a := <-d.results:
			d.running--
			if a.err == nil {
				return a.conn, nil
			}
			if a.ip == d.dialed[0] {
				firstErr = a.err
			}
		case <-fallback:
		case <-s.Done:
			s.Done = nil
			d.queue = slices.DeleteFunc(interleave(r.Peek(host).IPs), func(ip string) bool {
				return slices.Contains(d.dialed, ip)
			})
		}
	}
	return nil, firstErr
}

// race holds the connection attempts of one Dial.
type race struct {
	dial          DialFunc
	port          string
	queue, dialed []string // IP addresses
	running       int      // attempts whose result has not been received
	results       chan attempt
	work          sync.WaitGroup
}

type attempt struct {
	ip   string
	conn net.Conn
	err  error
}

// startNext dials the next address in the queue, if there is one.
func (d *race) startNext(ctx context.Context) {
	if len(d.queue) == 0 || len(d.dialed) > 0 && ctx.Err() != nil {
		return
	}
	ip := d.queue[0]
	d.queue, d.dialed = d.queue[1:], append(d.dialed, ip)
	d.running++
	d.work.Go(func() {
		conn, err := d.dial(ctx, net.JoinHostPort(ip, d.port))
		d.results <- attempt{ip, conn, err}
	})
}

// finish waits for the remaining attempts, which must have been canceled, and closes their
// connections.
func (d *race) finish() {
	for ; d.running > 0; d.running-- {
		if a := <-d.results; a.err == nil {
			a.conn.Close()
		}
	}
	d.work.Wait()
}

func isIPv6(ip string) bool { return strings.Contains(ip, ":") }

// interleave returns a copy of ips in which the IP versions alternate. The first address stays
// first.
func interleave(ips []string) (ordered []string) {
	var preferred, others []string
	for _, ip := range ips {
		if isIPv6(ip) == isIPv6(ips[0]) {
			preferred = append(preferred, ip)
		} else {
			others = append(others, ip)
		}
	}
	for i := range max(len(preferred), len(others)) {
		if i < len(preferred) {
			ordered = append(ordered, preferred[i])
		}
		if i < len(others) {
			ordered = append(ordered, others[i])
		}
	}
	return ordered
}
