package ports

import (
	"net"
	"testing"
)

// Other processes must not be able to claim this process's block.
func TestFreeClaimsPortBlock(t *testing.T) {
	addr, err := Free()
	if err != nil {
		t.Fatal(err)
	}
	claim, err := own()
	if err != nil {
		t.Fatal(err)
	}
	block := claim.Addr().(*net.TCPAddr).Port
	tcp, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil || tcp.Port <= block || tcp.Port >= block+size {
		t.Errorf("Free() = %s, %v; want a port in the block that starts at %d", addr, err, block)
	}
	if other, err := net.Listen("tcp", address(block)); err == nil {
		other.Close()
		t.Errorf("Listen on port %d succeeded, want it to be claimed", block)
	}
}
