//go:build !unix

package rawsock

import "net"

// Wrap returns c, because this platform has no faster way to use a socket.
func Wrap(c net.Conn) net.Conn { return c }
