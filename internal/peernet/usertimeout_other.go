//go:build !linux

package peernet

import (
	"net"
	"syscall"
	"time"
)

const tcpUserTimeout = 0 // TCP_USER_TIMEOUT is not set on this platform

// controlTimeouts does nothing on this platform, where TCP keep-alives detect partitions.
func controlTimeouts(string, string, syscall.RawConn) error { return nil }

func adjustUserTimeout(net.Conn, time.Duration) {}
