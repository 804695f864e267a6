package peernet

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

const (
	// maxGreeting limits the bytes that are read from a refused member.
	maxGreeting = 64 << 10
	// refusalTTL is how long NoMembersNotice reports a refusal. Members retry every few seconds.
	refusalTTL = time.Minute

	refusedMembers = "other members are trying to reach this member, which accepts none without --join"
	// The remedy names both cases, because the greeting of a refused member is not decoded.
	refusedMembersRemedy = "if this member lost its disk and bootstrapped a second cluster, save any writes made here, then restart it with an empty data directory and all members in --join; to grow its own cluster instead, keep the directory and add only --join (in Go: Config.Join, without Config.Standalone)"
)

// ErrNoMembers is the reason for a refusal under Options.NoMembers. The dialer receives it from the
// key handshake, or as the text of a RemoteError.
var ErrNoMembers = errors.New("the cluster's only member accepts no other member: restart it with the addresses of all members in --join, and use --key-file unless you trust every user of its host (in Go: Config.Join and Config.KeyFile, without Config.Standalone)")

// IsNoMembers reports whether err is or wraps ErrNoMembers, in either of its forms.
func IsNoMembers(err error) bool {
	return err != nil && strings.HasSuffix(err.Error(), ErrNoMembers.Error())
}

// admitNoMember is admit under Options.NoMembers. The only stream that it accepts is that of an
// agent with the cluster key. It records the members that would otherwise have been admitted.
func (p *Port) admitNoMember(stream net.Conn, first Protocol) (Protocol, error) {
	proto, err := p.admit(stream, first)
	switch {
	case err == nil && proto == Agents:
		return proto, nil
	case first == keyedStream && len(p.opts.Keys) == 0:
		if refuseKey(stream) == Hello {
			if _, err := p.admit(stream, Hello); err == nil { // checks only the certificate
				p.recordRefusal(stream)
			}
		}
	case first == Hello || proto == Hello:
		// Only greetings count, because an HTTP probe begins with the byte of another protocol.
		if refuseGreeting(stream) && err == nil {
			p.recordRefusal(stream)
		}
	}
	return 0, cmp.Or(err, ErrNoMembers)
}

// refuseKey fails the key handshake with ErrNoMembers, and returns the protocol that the dialer has
// requested, or 0.
func refuseKey(c net.Conn) Protocol {
	var start [2]byte // the version and the protocol
	if _, err := io.ReadFull(c, start[:]); err != nil || start[0] != handshakeVersion {
		return 0
	}
	// No dialer has this key, so the handshake only delivers the reason for its failure.
	_, _ = verify(&peekedConn{c, start[:]}, Keys{[]byte(rand.Text())}, noMembers)
	return Protocol(start[1])
}

// refuseGreeting responds to the first call on a Hello stream with ErrNoMembers. It reports whether
// there was a call.
func refuseGreeting(c net.Conn) bool {
	f, err := readFrame(bufio.NewReader(io.LimitReader(c, maxGreeting)))
	if err == nil {
		refuse(c, failure(f.call, &RemoteError{Text: ErrNoMembers.Error()}).appendTo(nil))
	}
	return err == nil
}

// refusedMember is the latest member that Options.NoMembers has refused despite its credentials.
type refusedMember struct {
	host string
	at   time.Time
}

func (p *Port) recordRefusal(c net.Conn) {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	p.refused.Store(&refusedMember{host, time.Now()})
	if p.due(ErrNoMembers, host) {
		p.log.Warn(refusedMembers, "from", host, "remedy", refusedMembersRemedy)
	}
}

// NoMembersNotice returns a text for operators if Options.NoMembers has recently refused a member
// with valid credentials, and otherwise "".
func (p *Port) NoMembersNotice() string {
	last := p.refused.Load()
	if last == nil || time.Since(last.at) >= refusalTTL {
		return ""
	}
	return fmt.Sprintf("%s (last attempt from %s): %s", refusedMembers, last.host, refusedMembersRemedy)
}
