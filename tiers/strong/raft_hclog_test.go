package strong

import (
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
)

func TestLocalCloseErrorIsDistinguishedFromPeerDisconnect(t *testing.T) {
	for err, want := range map[error]bool{
		fmt.Errorf("read: %w", net.ErrClosed):                        true,
		errors.New("msgpack decode error: " + net.ErrClosed.Error()): true,
		io.EOF: false,
	} {
		if got := isDeliberate(err); got != want {
			t.Errorf("isDeliberate(%v) = %v, want %v", err, got, want)
		}
	}
}
