package config

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

// aims writes some values, and prints what the project wants to know of them: the two figures that
// have an aim, and what the second one would be without Strata. What can't be compressed is the
// worst case.
func (m *measured) aims(ctx context.Context) error {
	var sent, longer, bare []float64
	for i := range m.values {
		d, err := m.deliver(ctx, random(m.size, i))
		if err != nil {
			return err
		}
		other, err := m.small(func() error { return m.stream(ctx, d.everywhere-d.written) })
		if err != nil {
			return err
		}
		sent = append(sent, d.sentReading)
		longer = append(longer, max(d.writing, d.reading)/d.alone)
		bare = append(bare, other/d.alone)
		fmt.Fprintf(os.Stderr, "value %d of %d: the leader sent %.2f copies to followers and %.2f during the fetch; p99 of other writes: %.1f ms baseline, %.1f during the write, %.1f during the fetch, %.1f during plain streaming; delivery took %.0f s\n",
			i+1, m.values, d.sentWriting, d.sentReading, d.alone, d.writing, d.reading, other,
			d.everywhere.Seconds())
	}
	m.table.Line(fmt.Sprintf("leader traffic while %d agents fetch %d MiB", len(m.agents),
		m.size>>20), quantile(sent, 0.5), 2, "copies")
	m.table.Line("p99 of concurrent writes, relative to the baseline", quantile(longer, 0.5), 2,
		"times")
	m.table.Line("  with the same data streamed outside Strata", quantile(bare, 0.5), 0,
		"times")
	return m.table.Err
}

// stream has as many programs as there are agents get and hash as many bytes in about that time,
// over connections that have nothing to do with Strata. What other writes suffer from that, they
// suffer as all share one machine.
func (m *measured) stream(ctx context.Context, during time.Duration) error {
	const block = 320 << 10 // what an agent asks for at a time
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	over := make(chan error, 2*len(m.agents))
	data := random(block, 0)
	for i := range m.agents {
		go func() {
			c, err := l.Accept()
			if err == nil {
				defer c.Close()
				every := time.NewTicker(during / time.Duration(m.size/block))
				defer every.Stop()
				time.Sleep(time.Duration(i) * time.Millisecond)
				for sent := 0; sent < m.size && err == nil && ctx.Err() == nil; sent += block {
					<-every.C
					_, err = c.Write(data)
				}
			}
			over <- err
		}()
		go func() {
			c, err := net.Dial("tcp", l.Addr().String())
			if err == nil {
				defer c.Close()
				_, err = io.Copy(sha256.New(), c)
			} else {
				l.Close() // nobody waits for it
			}
			over <- err
		}()
	}
	for range 2 * len(m.agents) {
		err = errors.Join(err, <-over)
	}
	return err
}
