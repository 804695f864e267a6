package capture

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/reassembly"
)

// factory creates a connection for each TCP stream. The factory and its connections are used only
// by the goroutine that runs Follow.
type factory struct {
	cfg   *Config
	stats *Stats
}

// New implements reassembly.StreamFactory.
func (f *factory) New(
	network, transport gopacket.Flow, tcp *layers.TCP, _ reassembly.AssemblerContext,
) reassembly.Stream {
	from, to := addr(network.Src(), transport.Src()), addr(network.Dst(), transport.Dst())
	c := &connection{stats: f.stats, toServer: reassembly.TCPDirClientToServer}
	c.client, c.callbacks = from, f.cfg
	// The first captured packet may have been sent by the server.
	if slices.Contains(f.cfg.Ports, from.Port()) && !slices.Contains(f.cfg.Ports, to.Port()) ||
		tcp.SYN && tcp.ACK {
		c.client, c.toServer = to, reassembly.TCPDirServerToClient
	}
	c.wanted = slices.Contains(f.cfg.Ports, from.Port()) || slices.Contains(f.cfg.Ports, to.Port())
	return c
}

func addr(ip, port gopacket.Endpoint) netip.AddrPort {
	a, _ := netip.AddrFromSlice(ip.Raw())
	var n uint16
	if raw := port.Raw(); len(raw) == 2 {
		n = binary.BigEndian.Uint16(raw)
	}
	return netip.AddrPortFrom(a.Unmap(), n)
}

// connection is a captured TCP connection that may carry the ZooKeeper protocol.
type connection struct {
	stats    *Stats
	toServer reassembly.TCPFlowDirection
	wanted   bool // one end uses a configured server port
	foreign  bool // the connection does not use the ZooKeeper protocol
	ending   bool // one side has sent FIN or RST

	up, down frames // up carries requests; down carries responses and events
	dialog
}

// Accept implements reassembly.Stream.
func (c *connection) Accept(
	tcp *layers.TCP, ci gopacket.CaptureInfo, dir reassembly.TCPFlowDirection,
	_ reassembly.Sequence, start *bool, _ reassembly.AssemblerContext,
) bool {
	if tcp.SYN {
		c.framesFor(dir).begin()
	}
	if (tcp.FIN || tcp.RST) && !c.ending {
		c.ending = true
		if dir == c.toServer {
			c.hungUp = ci.Timestamp
		}
	}
	*start = true // reassemble even if the SYN was not captured
	return !c.foreign && (c.wanted || c.known || c.up.first || tcp.SYN)
}

func (c *connection) framesFor(dir reassembly.TCPFlowDirection) *frames {
	if dir == c.toServer {
		return &c.up
	}
	return &c.down
}

// ReassembledSG implements reassembly.Stream.
func (c *connection) ReassembledSG(sg reassembly.ScatterGather, _ reassembly.AssemblerContext) {
	dir, _, _, skip := sg.Info()
	f := c.framesFor(dir)
	if skip > 0 {
		if c.known {
			c.stats.Gaps++
		}
		f.lose()
	}
	n, _ := sg.Lengths()
	c.feed(f, sg.Fetch(n), func(offset int) time.Time { return sg.CaptureInfo(offset).Timestamp })
}

// feed consumes the next bytes of one direction of the connection. The given function returns the
// capture time of the byte at an offset.
func (c *connection) feed(f *frames, data []byte, at func(offset int) time.Time) {
	for n := len(data); len(data) > 0 && !c.foreign; {
		rest, whole := f.take(data)
		data = rest
		if whole {
			c.frame(f, at(n-len(data)-1))
			if f.lost { // try to resynchronize at the next packet
				return
			}
		}
	}
}

// ReassemblyComplete implements reassembly.Stream.
func (c *connection) ReassemblyComplete(reassembly.AssemblerContext) bool {
	c.end()
	return true
}

// frame decodes one complete protocol message.
func (c *connection) frame(f *frames, at time.Time) {
	first := f.first
	f.first = false
	switch {
	case f == &c.up && first:
		if !c.connect(f, at) {
			c.foreign = true
			if c.wanted && f.encrypted() {
				c.stats.Encrypted++
			}
		}
	case f == &c.up && (c.known || c.wanted):
		if !c.request(f, at) {
			f.lose()
		}
	case f == &c.down && c.known:
		if !c.decodeResponse(f, at) {
			f.lose()
		}
	}
	if c.known && !c.counted {
		c.counted = true
		c.stats.Connections++
	}
}
