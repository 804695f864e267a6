// Package ports finds addresses for servers that are started a moment later.
package ports

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
)

// The ports are divided into blocks below Linux's ephemeral range (32768 and up by default), in
// which an outgoing connection could take a port before its server starts. Each process claims one
// block, so that other tests cannot take the port of a server that is restarting. e2e/harness.py
// uses the same blocks.
const first, blocks, size = 20000, 8, 1596

// own claims a block for this process by listening on its first port until the process exits.
var own = sync.OnceValues(func() (claim net.Listener, err error) {
	for _, block := range rand.Perm(blocks) {
		if claim, err = net.Listen("tcp", address(first+block*size)); err == nil {
			return claim, nil
		}
	}
	return nil, err
})

var next atomic.Uint32 // offset of the next port to try

func address(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// Free returns a loopback address that was just free for TCP and UDP. It repeats an address only
// after cycling through the process's whole block.
func Free() (string, error) {
	claim, err := own()
	if err != nil {
		return "", err
	}
	block := claim.Addr().(*net.TCPAddr).Port
	var refused error
	for range size - 1 {
		addr := address(block + 1 + int((next.Add(1)-1)%(size-1)))
		if refused = try(addr); refused == nil {
			return addr, nil
		}
	}
	return "", refused
}

func try(addr string) error {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	return errors.Join(tcp.Close(), udp.Close())
}
