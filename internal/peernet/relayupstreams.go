package peernet

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

// upstreams counts a relay's forwarded streams by the address of their member or next relay. The
// zero value is empty, and it is safe for concurrent use.
//
// A relay that changes its member leaves the streams that it has forwarded where they are. A
// renewal must reach the member that has its stream, but names that stream only inside TLS. The
// relay therefore forwards each renewal to a random upstream that has streams, and the agent
// retries as it does behind a load balancer.
type upstreams struct {
	mu      sync.Mutex
	streams map[string]int // guarded by mu
}

// add counts a stream until remove is called.
func (u *upstreams) add(addr string) (remove func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.streams == nil {
		u.streams = make(map[string]int)
	}
	u.streams[addr]++
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.streams[addr]--
		if u.streams[addr] == 0 {
			delete(u.streams, addr)
		}
	}
}

// pick returns a random address that has streams, or "" if there is none.
func (u *upstreams) pick() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	addrs := slices.Collect(maps.Keys(u.streams))
	if len(addrs) == 0 {
		return ""
	}
	return addrs[rand.IntN(len(addrs))]
}

const (
	tlsHeaderSize = 5        // type (1), version (2), length (2)
	maxTLSRecord  = 16 << 10 // the limit of RFC 8446 for a record in plaintext
)

// readClientHello returns the first record of a TLS stream, whose first byte has been read.
func readClientHello(r io.Reader) ([]byte, error) {
	header := [tlsHeaderSize]byte{byte(tlsHandshake)}
	if _, err := io.ReadFull(r, header[1:]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint16(header[3:]))
	if size > maxTLSRecord {
		return nil, fmt.Errorf("%w: the agent's TLS record is too long (%d bytes)", ErrFrame, size)
	}
	record := append(header[:], make([]byte, size)...)
	_, err := io.ReadFull(r, record[tlsHeaderSize:])
	return record, err
}

// offersRenewal reports whether a ClientHello, whose protocols are in plaintext, starts a renewal.
// It affects only the choice of an upstream, so a search suffices.
func offersRenewal(hello []byte) bool {
	return bytes.Contains(hello, append([]byte{byte(len(renewalProtocol))}, renewalProtocol...))
}
