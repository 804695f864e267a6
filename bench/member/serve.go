package member

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/coord"
)

// Serve runs a member until r reaches EOF. The only argument is the data directory. Serve writes
// the member's address, and then responds to each input line with the result of SentBytes.
func Serve(ctx context.Context, args []string, r io.Reader, w io.Writer) error {
	if len(args) != 1 {
		return errors.New("usage: bench member DIR")
	}
	n, err := coord.Open(ctx, coord.Config{Name: "one", Dir: args[0], Bind: "127.0.0.1:0"})
	if err != nil {
		return err
	}
	if err = n.Ready(ctx); err == nil {
		_, err = fmt.Fprintln(w, n.Addr())
	}
	for lines := bufio.NewScanner(r); err == nil && lines.Scan(); {
		var sent uint64
		if sent, err = SentBytes(); err == nil {
			_, err = fmt.Fprintln(w, sent)
		}
	}
	return errors.Join(err, n.Close())
}

// SentBytes returns the bytes that this process's open TCP connections have sent, excluding
// retransmissions.
func SentBytes() (sum uint64, err error) {
	sum, _, err = Traffic()
	return sum, err
}

// Traffic is like SentBytes, but also returns the bytes received.
func Traffic() (sent, received uint64, err error) {
	files, err := os.ReadDir("/proc/self/fd")
	for _, f := range files {
		fd, _ := strconv.Atoi(f.Name())
		// An error means that the descriptor is not a TCP socket, or has been closed.
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			sent += info.Bytes_sent - info.Bytes_retrans
			received += info.Bytes_received
		}
	}
	return sent, received, err
}
