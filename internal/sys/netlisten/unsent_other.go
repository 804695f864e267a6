//go:build !linux

package netlisten

import "net"

// LimitUnsent does nothing on this platform.
func LimitUnsent(net.Listener, int) error { return nil }
