package capture

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"
	"github.com/gopacket/gopacket/reassembly"

	"github.com/strata-coord/strata/traffic"
)

// ErrFormat is returned if the input is not a pcap or pcapng file.
var ErrFormat = errors.New(
	"not a packet capture: want a pcap or pcapng file, as written by \"tcpdump -s 0 -w FILE\"")

// DefaultPort is ZooKeeper's standard client port.
const DefaultPort = 2181

// Config selects the connections to decode and the callbacks that receive the results.
type Config struct {
	// Ports are the server ports. The default is DefaultPort. Connections to other ports are
	// decoded only if their handshake was captured.
	Ports []uint16
	// Request is called for each request once its response is seen or its connection ends. It is
	// required, and must not retain its argument.
	Request func(*traffic.Request)
	// Event, if not nil, is called for each watch event.
	Event func(*traffic.Event)
	// Left, if not nil, is called when a client disconnects without closing its session.
	Left func(*traffic.Left)
	// Listens, if not nil, is called once a live capture has started; see [Listen].
	Listens func()
}

// Stats describes how much of a capture could be decoded.
type Stats struct {
	Packets     int64 `json:"packets"`
	Connections int64 `json:"connections"` // connections that use the ZooKeeper protocol
	// Encrypted counts the TLS connections to the server ports, which cannot be decoded.
	Encrypted int64 `json:"encrypted"`
	// Gaps counts the places in a connection where the capture lacks packets.
	Gaps int64 `json:"gaps"`
}

// Source provides packets from a file or a network interface.
type Source interface {
	ReadPacketData() (data []byte, ci gopacket.CaptureInfo, err error)
}

// Read decodes a pcap or pcapng file until it ends or ctx is done. It returns [ErrFormat] or an
// error from r. Requests that precede an error or a truncation are still delivered to the
// callbacks.
func Read(ctx context.Context, r io.Reader, cfg Config) (Stats, error) {
	b := bufio.NewReaderSize(r, 1<<20)
	magic, err := b.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return Stats{}, fmt.Errorf("read the capture: %w", err)
	}
	var source Source
	var link layers.LinkType
	if bytes.Equal(magic, []byte{0x0a, 0x0d, 0x0d, 0x0a}) {
		ng, err := pcapgo.NewNgReader(b, pcapgo.DefaultNgReaderOptions)
		if err != nil {
			return Stats{}, fmt.Errorf("%w: %w", ErrFormat, err)
		}
		source, link = ng, ng.LinkType()
	} else {
		old, err := pcapgo.NewReader(b)
		if err != nil {
			return Stats{}, fmt.Errorf("%w: %w", ErrFormat, err)
		}
		source, link = old, old.LinkType()
	}
	return Follow(ctx, source, link, cfg)
}

const (
	// reorderTimeout is how long to wait for a missing packet, measured in capture time.
	reorderTimeout = 2 * time.Second
	// idleTimeout is the time without packets after which a connection is considered closed.
	idleTimeout = 10 * time.Minute
	// maxBufferedPages limits the buffer for out-of-order packets. Each page holds 1,900 bytes.
	maxBufferedPages = 100_000
)

// Follow decodes packets until source returns io.EOF or ctx is done. Neither is reported as an
// error.
func Follow(
	ctx context.Context, source Source, link layers.LinkType, cfg Config,
) (stats Stats, err error) {
	if len(cfg.Ports) == 0 {
		cfg.Ports = []uint16{DefaultPort}
	}
	if cfg.Event == nil {
		cfg.Event = func(*traffic.Event) {}
	}
	if cfg.Left == nil {
		cfg.Left = func(*traffic.Left) {}
	}

	f := &factory{cfg: &cfg, stats: &stats}
	assembler := reassembly.NewAssembler(reassembly.NewStreamPool(f))
	assembler.MaxBufferedPagesTotal = maxBufferedPages
	defer assembler.FlushAll()

	var looked time.Time
	for ctx.Err() == nil {
		data, ci, err := source.ReadPacketData()
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return stats, nil
		case err != nil:
			if ctx.Err() != nil {
				return stats, nil
			}
			return stats, fmt.Errorf("read packet %d: %w", stats.Packets+1, err)
		}
		stats.Packets++

		p := gopacket.NewPacket(data, link, gopacket.DecodeOptions{Lazy: true, NoCopy: true})
		tcp, ok := p.Layer(layers.LayerTypeTCP).(*layers.TCP)
		if !ok || p.NetworkLayer() == nil {
			continue
		}
		assembler.AssembleWithContext(p.NetworkLayer().NetworkFlow(), tcp, (*packetContext)(&ci))

		if ci.Timestamp.Sub(looked) > reorderTimeout {
			looked = ci.Timestamp
			assembler.FlushWithOptions(reassembly.FlushOptions{
				T: looked.Add(-reorderTimeout), TC: looked.Add(-idleTimeout)})
		}
	}
	return stats, nil
}

// packetContext passes a packet's capture metadata to the TCP reassembler.
type packetContext gopacket.CaptureInfo

// GetCaptureInfo implements reassembly.AssemblerContext.
func (m *packetContext) GetCaptureInfo() gopacket.CaptureInfo { return gopacket.CaptureInfo(*m) }
