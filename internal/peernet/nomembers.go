package peernet

import (
	"bufio"
	"crypto/rand"
	"errors"
	"io"
	"net"
)

// maxGreeting limits the bytes that are read from a refused member.
const maxGreeting = 64 << 10

// ErrNoMembers is the reason for a refusal under Options.NoMembers. The dialer receives it from the
// key handshake, or as the text of a RemoteError.
var ErrNoMembers = errors.New("the cluster's only member accepts no other member: restart it with the addresses of all members in --join, and use --key-file unless you trust every user of its host (in Go: Config.Join and Config.KeyFile, without Config.Standalone)")

// admitNoMember is admit under Options.NoMembers. The only stream that it accepts is that of an
// agent with the cluster key.
func (p *Port) admitNoMember(stream net.Conn, proto Protocol) (_ Protocol, err error) {
	switch {
	case proto.betweenMembers(), proto == identified:
	case proto == keyedStream && len(p.opts.Keys) == 0:
		// No dialer has this key, so the handshake only delivers the reason for its failure.
		_, _ = verify(stream, Keys{[]byte(rand.Text())}, noMembers)
	default:
		if proto, err = p.admit(stream, proto); err != nil || proto == Agents {
			return proto, err
		}
	}
	return 0, refuseMember(stream, proto)
}

// refuseMember returns ErrNoMembers. If the stream carries the calls with which a member starts to
// join, refuseMember also responds to the first call with that error.
func refuseMember(c net.Conn, proto Protocol) error {
	if proto != Hello {
		return ErrNoMembers
	}
	if f, err := readFrame(bufio.NewReader(io.LimitReader(c, maxGreeting))); err == nil {
		refuse(c, failure(f.call, &RemoteError{Text: ErrNoMembers.Error()}).appendTo(nil))
	}
	return ErrNoMembers
}
