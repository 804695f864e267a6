package strong

import (
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
)

func TestIsLocalClose(t *testing.T) {
	for err, want := range map[error]bool{
		fmt.Errorf("read: %w", net.ErrClosed):                        true,
		errors.New("msgpack decode error: " + net.ErrClosed.Error()): true,
		io.EOF: false,
	} {
		if got := isLocalClose(err); got != want {
			t.Errorf("isLocalClose(%v) = %v, want %v", err, got, want)
		}
	}
}
