package capture

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/afpacket"
)

// scriptedRing is a packet ring that returns the result of each function in turn.
type scriptedRing []func() (at time.Time, err error)

func (s *scriptedRing) ReadPacketData() ([]byte, gopacket.CaptureInfo, error) {
	at, err := (*s)[0]()
	*s = (*s)[1:]
	return nil, gopacket.CaptureInfo{Timestamp: at}, err
}

// The kernel may deliver a packet after the cancellation, although it captured it before.
func TestLiveSourceDrainsPacketsCapturedBeforeCancel(t *testing.T) {
	t.Parallel()
	first := time.Now()
	packetAt := func(at time.Time) func() (time.Time, error) {
		return func() (time.Time, error) { return at, nil }
	}
	timeout := func() (time.Time, error) { return time.Time{}, afpacket.ErrTimeout }
	for name, last := range map[string]func() (time.Time, error){
		"then silence": timeout, "then more": packetAt(first.Add(time.Hour)),
	} {
		ctx, cancel := context.WithCancel(t.Context())
		l := liveSource{ctx: ctx, ring: &scriptedRing{timeout, packetAt(first), func() (time.Time, error) {
			cancel()
			return timeout()
		}, packetAt(first), packetAt(first), last}}
		for n := range 3 {
			if _, ci, err := l.ReadPacketData(); err != nil || !ci.Timestamp.Equal(first) {
				t.Errorf("%s: packet %d = %v, %v; want time %v", name, n, ci.Timestamp, err, first)
			}
		}
		if _, _, err := l.ReadPacketData(); !errors.Is(err, io.EOF) {
			t.Errorf("%s: ReadPacketData() = %v, want EOF", name, err)
		}
	}
}
