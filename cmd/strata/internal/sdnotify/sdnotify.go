// Package sdnotify reports the state of the process to systemd.
package sdnotify

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"
)

const (
	// notifyTimeout bounds a notification if systemd does not read its socket.
	notifyTimeout = time.Second
	// maxStatusRunes keeps a notification within systemd's limit of 4,096 bytes.
	maxStatusRunes = 900
)

// Notifier implements the sd_notify(3) protocol for units of Type=notify. The zero value
// sends nothing.
//
// Startup is complete when the process serves clients, or has waited a few seconds for its peers.
// Waiting longer would let the start timeout kill a member that the others need for a quorum.
type Notifier struct {
	socket string
	log    *slog.Logger
}

// New returns a Notifier for NOTIFY_SOCKET. It removes that variable from the environment, so that
// file sync commands do not inherit it, and must therefore be called after main has re-executed the
// process to raise its timer slack.
func New(log *slog.Logger) Notifier {
	const variable = "NOTIFY_SOCKET"
	n := Notifier{socket: os.Getenv(variable), log: log}
	_ = os.Unsetenv(variable) // fails only for an invalid name
	return n
}

// Serving reports that startup is complete and clients are served.
func (n Notifier) Serving() { n.send("READY=1", "Started") }

// Waiting reports that startup is complete, but the process cannot serve clients yet.
func (n Notifier) Waiting(reason error) { n.send("READY=1", "Not ready: "+reason.Error()) }

// Stopping reports that shutdown has begun.
func (n Notifier) Stopping() { n.send("STOPPING=1", "Stopping") }

func (n Notifier) send(state, status string) {
	if n.socket == "" {
		return
	}
	// A newline in the status, which may come from a peer, would start another assignment.
	status = strings.Join(strings.Fields(status), " ")
	conn, err := net.Dial("unixgram", n.socket)
	if err == nil {
		defer conn.Close()
		err = conn.SetWriteDeadline(time.Now().Add(notifyTimeout))
	}
	if err == nil {
		_, err = fmt.Fprintf(conn, "%s\nSTATUS=%.*s\n", state, maxStatusRunes, status)
	}
	if err != nil {
		n.log.Warn("failed to notify systemd", "state", state, "err", err)
	}
}
