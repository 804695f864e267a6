package capture

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/afpacket"
	"github.com/gopacket/gopacket/layers"
)

const (
	// ringBlocks is the size of the kernel's capture buffer in blocks of afpacket.DefaultBlockSize,
	// 16 MiB in total.
	ringBlocks = 32
	// drainTimeout is how long to wait for remaining packets after cancellation. It exceeds
	// afpacket.DefaultBlockTimeout, the longest time for which the kernel buffers a packet.
	drainTimeout = 2 * afpacket.DefaultBlockTimeout
)

// Listen decodes packets from a network interface until ctx is done, including those that are still
// buffered at that time. It requires root or CAP_NET_RAW.
func Listen(ctx context.Context, device string, cfg Config) (Stats, error) {
	if _, err := net.InterfaceByName(device); err != nil {
		return Stats{}, fmt.Errorf("listen on %s: %w: \"ip link\" lists the interfaces", device, err)
	}
	ring, err := afpacket.NewTPacket(afpacket.OptInterface(device),
		afpacket.OptNumBlocks(ringBlocks), afpacket.OptPollTimeout(drainTimeout))
	if err != nil {
		return Stats{}, fmt.Errorf("listen on %s, which needs root or CAP_NET_RAW: %w", device, err)
	}
	defer ring.Close()
	if cfg.Listens != nil {
		cfg.Listens()
	}
	return Follow(context.WithoutCancel(ctx), &liveSource{ctx: ctx, ring: ring},
		layers.LinkTypeEthernet, cfg)
}

// liveSource returns the packets captured before ctx is done, and then io.EOF.
type liveSource struct {
	ctx  context.Context
	ring Source
	end  time.Time // when the cancellation of ctx was noticed, or zero before that
}

// ReadPacketData implements Source.
func (l *liveSource) ReadPacketData() (data []byte, ci gopacket.CaptureInfo, err error) {
	for {
		if l.end.IsZero() && l.ctx.Err() != nil {
			l.end = time.Now()
		}
		data, ci, err = l.ring.ReadPacketData()
		silent := errors.Is(err, afpacket.ErrTimeout)
		switch {
		case !l.end.IsZero() && (silent || err == nil && ci.Timestamp.After(l.end)):
			return nil, gopacket.CaptureInfo{}, io.EOF
		case !silent:
			return data, ci, err
		}
	}
}
