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

// steps are what a ring says, one after the other.
type steps []func() (at time.Time, err error)

func (s *steps) ReadPacketData() ([]byte, gopacket.CaptureInfo, error) {
	at, err := (*s)[0]()
	*s = (*s)[1:]
	return nil, gopacket.CaptureInfo{Timestamp: at}, err
}

// Packets that came before the end are told, also if the kernel hands them over later.
func TestLiveEndsBehindItsLastPacket(t *testing.T) {
	t.Parallel()
	first := time.Now()
	come := func(at time.Time) func() (time.Time, error) {
		return func() (time.Time, error) { return at, nil }
	}
	silent := func() (time.Time, error) { return time.Time{}, afpacket.ErrTimeout }
	for name, last := range map[string]func() (time.Time, error){
		"then silence": silent, "then more": come(first.Add(time.Hour)),
	} {
		ctx, end := context.WithCancel(t.Context())
		l := liveSource{ctx: ctx, ring: &steps{silent, come(first), func() (time.Time, error) {
			end()
			return silent()
		}, come(first), come(first), last}}
		for n := range 3 {
			if _, ci, err := l.ReadPacketData(); err != nil || !ci.Timestamp.Equal(first) {
				t.Errorf("%s: packet %d: %v, %v", name, n, ci.Timestamp, err)
			}
		}
		if _, _, err := l.ReadPacketData(); !errors.Is(err, io.EOF) {
			t.Errorf("%s: %v, want the end", name, err)
		}
	}
}
