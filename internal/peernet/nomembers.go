package peernet

import (
	"bufio"
	"errors"
	"io"
	"net"
)

// maxGreeting limits the bytes that are read from a refused member.
const maxGreeting = 64 << 10

// ErrNoMembers is the reason for a refusal under Options.NoMembers. The dialer receives it as the
// text of a RemoteError.
var ErrNoMembers = errors.New("the cluster's only member accepts no other member: start all members with the same --key-file; or, to trust every user of the host, restart that member with its own address in --join, and without --trust-loopback=false (in Go: Config.KeyFile, or Config.Join without Config.Standalone)")

// refuseMember returns ErrNoMembers. If the stream carries the calls with which a member without a
// key starts to join, refuseMember also responds to the first call with that error. A member with a
// key has already received ErrKey, which names its remedy.
func refuseMember(c net.Conn, first Protocol) error {
	if first != Hello {
		return ErrNoMembers
	}
	if f, err := readFrame(bufio.NewReader(io.LimitReader(c, maxGreeting))); err == nil {
		refuse(c, failure(f.call, &RemoteError{Text: ErrNoMembers.Error()}).appendTo(nil))
	}
	return ErrNoMembers
}
