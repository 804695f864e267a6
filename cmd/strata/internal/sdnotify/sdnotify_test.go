package sdnotify

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestNotifierSendsSingleLineStatusAndHidesSocket(t *testing.T) {
	platform.SkipOnWindows(t, "there are no Unix datagram sockets")
	t.Chdir(t.TempDir()) // socket paths are limited to about 100 bytes
	conn, err := net.ListenPacket("unixgram", "notify")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", "notify")
	n := New(slog.New(slog.NewTextHandler(t.Output(), nil)))
	if os.Getenv("NOTIFY_SOCKET") != "" {
		t.Error("child processes would inherit NOTIFY_SOCKET")
	}
	n.Waiting(errors.New("no quorum\nMAINPID=1"))
	buf := make([]byte, 4096)
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	size, _, err := conn.ReadFrom(buf)
	if got := string(buf[:size]); got != "READY=1\nSTATUS=Not ready: no quorum MAINPID=1\n" {
		t.Errorf("received %q, %v, want READY and a status on one line", got, err)
	}
}
