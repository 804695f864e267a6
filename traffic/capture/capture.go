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

// ErrFormat: the file is none that tcpdump or Wireshark write.
var ErrFormat = errors.New(
	"not a packet capture: want a pcap or pcapng file, as written by \"tcpdump -s 0 -w FILE\"")

// DefaultPort is ZooKeeper's.
const DefaultPort = 2181

// Config says what is looked for, and who is told.
type Config struct {
	// Ports are those of servers. Default: DefaultPort. Connections to other ports are understood
	// if their beginning was captured.
	Ports []uint16
	// Request is called for each request when its answer, or the end of its connection, was seen.
	// It may not keep its argument.
	Request func(*traffic.Request)
	// Event is called for each watch event. May be nil.
	Event func(*traffic.Event)
	// Left is called when a client hangs up without closing its session. May be nil.
	Left func(*traffic.Left)
	// Listens is called when Listen misses no packet any more. May be nil.
	Listens func()
}

// Stats tells how much was understood.
type Stats struct {
	Packets     int64 `json:"packets"`
	Connections int64 `json:"connections"` // of ZooKeeper clients
	// Encrypted are connections to the ports with TLS.
	Encrypted int64 `json:"encrypted"`
	// Gaps are places where packets are missing in the capture.
	Gaps int64 `json:"gaps"`
}

// Source gives packets: a file, or a network interface.
type Source interface {
	ReadPacketData() (data []byte, ci gopacket.CaptureInfo, err error)
}

// Read reads a pcap or pcapng file to its end, or until ctx ends. Errors: ErrFormat; r's. What was
// understood before an error has been told, and so has what a file that is cut short still has.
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
	// patience is for how long a missing packet is waited for, by the clock of the capture.
	patience = 2 * time.Second
	// idle is after how long without a packet a connection is taken for closed.
	idle = 10 * time.Minute
	// mostPages bounds the packets that wait for others, of 1,900 bytes each.
	mostPages = 100_000
)

// Follow reads packets until there are no more (io.EOF), or ctx ends, which is no error.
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
	assembler.MaxBufferedPagesTotal = mostPages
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
		assembler.AssembleWithContext(p.NetworkLayer().NetworkFlow(), tcp, (*moment)(&ci))
		if ci.Timestamp.Sub(looked) > patience {
			looked = ci.Timestamp
			assembler.FlushWithOptions(reassembly.FlushOptions{
				T: looked.Add(-patience), TC: looked.Add(-idle)})
		}
	}
	return stats, nil
}

// moment is when a packet was captured.
type moment gopacket.CaptureInfo

// GetCaptureInfo implements reassembly.AssemblerContext.
func (m *moment) GetCaptureInfo() gopacket.CaptureInfo { return gopacket.CaptureInfo(*m) }
