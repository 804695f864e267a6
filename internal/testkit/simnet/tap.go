package simnet

import "time"

// Tap observes and delays the writes to one TCP connection. reply is false for the data that the
// dialer writes. The result is added to the latency of the data, and later data in the same
// direction waits for it.
//
// A Tap runs on the writer's goroutine before the data is sent, and must not retain or modify the
// data. It may call any method of the network. If it resets the connection, the data is lost.
type Tap func(data []byte, reply bool) time.Duration

// SetTaps makes the network call newTap for each new TCP connection, with the IP addresses of its
// two hosts. If newTap is nil, new connections have no Tap.
func (n *Net) SetTaps(newTap func(dialer, listener string) Tap) {
	n.mu.Lock()
	n.newTap = newTap
	n.mu.Unlock()
}

// tapDelay passes data to the connection's Tap, unless the write is certain to fail.
func (p *pipe) tapDelay(data []byte) time.Duration {
	if p.tap == nil {
		return 0
	}
	p.mu.Lock()
	broken := p.err != nil || p.eof || p.closed
	p.mu.Unlock()
	p.n.mu.Lock()
	down := p.n.down[p.from]
	p.n.mu.Unlock()
	if broken {
		return 0
	}
	if down { // the host crashed during the dial
		p.reset()
		return 0
	}
	return p.tap(data, p.reply)
}
