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

// measureTargets delivers several values and prints the two results that have a target. For
// comparison, it also streams the same data outside Strata. The values are incompressible, which is
// the worst case.
func (m *benchmark) measureTargets(ctx context.Context) error {
	var sent, slowdown, streamSlowdown []float64
	for i := range m.values {
		d, err := m.deliver(ctx, random(m.size, i))
		if err != nil {
			return err
		}
		other, err := m.smallWriteP99(func() error { return m.stream(ctx, d.delivered-d.written) })
		if err != nil {
			return err
		}
		sent = append(sent, d.sentReading)
		slowdown = append(slowdown, max(d.writing, d.reading)/d.baseline)
		streamSlowdown = append(streamSlowdown, other/d.baseline)
		fmt.Fprintf(os.Stderr, "value %d of %d: the leader sent %.2f copies to followers and %.2f during the fetch; p99 of other writes: %.1f ms baseline, %.1f during the write, %.1f during the fetch, %.1f during plain streaming; delivery took %.0f s\n",
			i+1, m.values, d.sentWriting, d.sentReading, d.baseline, d.writing, d.reading, other,
			d.delivered.Seconds())
	}
	m.table.Line(fmt.Sprintf("leader traffic while %d agents fetch %d MiB", len(m.agents),
		m.size>>20), quantile(sent, 0.5), 2, "copies")
	m.table.Line("p99 of concurrent writes, relative to the baseline", quantile(slowdown, 0.5), 2,
		"times")
	m.table.Line("  with the same data streamed outside Strata", quantile(streamSlowdown, 0.5), 0,
		"times")
	return m.table.Err
}

// stream sends the value to one plain TCP receiver per agent, over approximately the given
// duration. Each receiver hashes its data. Any slowdown of other writes is then caused only by the
// shared machine.
func (m *benchmark) stream(ctx context.Context, during time.Duration) error {
	const block = 320 << 10 // the size of one fetch by an agent
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	done := make(chan error, 2*len(m.agents))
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
			done <- err
		}()
		go func() {
			c, err := net.Dial("tcp", l.Addr().String())
			if err == nil {
				defer c.Close()
				_, err = io.Copy(sha256.New(), c)
			} else {
				l.Close() // unblock the matching Accept
			}
			done <- err
		}()
	}
	for range 2 * len(m.agents) {
		err = errors.Join(err, <-done)
	}
	return err
}
