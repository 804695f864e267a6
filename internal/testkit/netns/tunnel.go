//go:build linux

package netns

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// OpenTunnel replaces the host's link to the bridge with a TUN device, so that the caller can delay
// packets on a kernel without netem. Each read returns one IP packet that the host sent, and each
// write delivers one. Block, SwapAddrs, SetCarrier and Throttle no longer apply to the host.
func (h *Host) OpenTunnel() (*os.File, error) {
	request, err := unix.NewIfreq("tunnel")
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	var device *os.File
	err = h.enter(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
			return errors.Join(err, unix.Close(fd))
		}
		device = os.NewFile(uintptr(fd), "tunnel")
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("create a device with /dev/net/tun: %w", err)
	}
	// The effect of packet loss depends on congestion control, so select Linux's usual default.
	err = h.Configure("link del eth", "addr add "+h.Addr()+"/32 dev tunnel",
		"link set tunnel up txqueuelen 5000", "route add 10.212.0.0/24 dev tunnel congctl cubic")
	if err != nil {
		return nil, errors.Join(err, device.Close())
	}
	return device, nil
}
