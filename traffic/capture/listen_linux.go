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
	// ringBlocks is how many blocks of afpacket.DefaultBlockSize packets may fill before they are
	// read: 16 MiB.
	ringBlocks = 32
	// lastLook is how long the interface has to be silent after the end: longer than the kernel
	// keeps a packet back, which is afpacket.DefaultBlockTimeout.
	lastLook = 2 * afpacket.DefaultBlockTimeout
)

// Listen reads the packets of a network interface until ctx ends, all that came before. It needs
// root or CAP_NET_RAW.
func Listen(ctx context.Context, device string, cfg Config) (Stats, error) {
	if _, err := net.InterfaceByName(device); err != nil {
		return Stats{}, fmt.Errorf("listen on %s: %w: \"ip link\" lists the interfaces", device, err)
	}
	ring, err := afpacket.NewTPacket(afpacket.OptInterface(device),
		afpacket.OptNumBlocks(ringBlocks), afpacket.OptPollTimeout(lastLook))
	if err != nil {
		return Stats{}, fmt.Errorf("listen on %s, which needs root or CAP_NET_RAW: %w", device, err)
	}
	defer ring.Close()
	if cfg.Listens != nil {
		cfg.Listens()
	}
	return Follow(context.WithoutCancel(ctx), &live{ctx: ctx, ring: ring}, layers.LinkTypeEthernet,
		cfg)
}

// live gives the packets that come until ctx ends, then io.EOF.
type live struct {
	ctx  context.Context
	ring Source
	end  time.Time // zero: ctx lives
}

// ReadPacketData implements Source.
func (l *live) ReadPacketData() (data []byte, ci gopacket.CaptureInfo, err error) {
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
