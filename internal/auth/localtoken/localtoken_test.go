package localtoken

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestTokenMatchesOnlyItsListenerOnThisHost(t *testing.T) {
	for _, c := range []struct {
		listener, peer string
		want           bool
	}{
		{"127.0.0.1:80", "127.0.0.1:80", true},
		{"127.0.0.1:80", "127.0.0.1:81", false},
		{"127.0.0.1:80", "127.0.0.2:80", false},
		{"127.0.0.1:80", "[::1]:80", false},
		{"0.0.0.0:80", "127.0.0.2:80", true},
		{"0.0.0.0:80", "[::1]:80", false},
		{"[::]:80", "127.0.0.1:80", true},
		{"[::]:80", "[::1]:80", true},
		{"[::]:80", "192.0.2.1:80", false},
		{"203.0.113.77:80", "203.0.113.77:80", false}, // another host shares the file system
	} {
		written, err := New(filepath.Join(t.TempDir(), "new"), netip.MustParseAddrPort(c.listener))
		if err != nil {
			t.Fatal(err)
		}
		written.AllowNetwork()
		if err := written.Write(); err != nil {
			t.Fatal(err)
		}
		read, err := Read(written.File)
		if err != nil || read.Value != written.Value {
			t.Fatalf("Read = %v, %v, want %v", read, err, written)
		}
		if got := read.IsFor(netip.MustParseAddrPort(c.peer)); got != c.want {
			t.Errorf("token of %s: IsFor(%s) = %v, want %v", c.listener, c.peer, got, c.want)
		}
	}
}

func TestTokenMatchesInterfaceAddressOnlyIfListenerIsBoundToItAndAcceptsItThere(t *testing.T) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		ip := netip.MustParsePrefix(a.String()).Addr()
		peer := netip.AddrPortFrom(ip, 80)
		for listener, want := range map[netip.Addr]bool{ip: true, netip.IPv6Unspecified(): ip.IsLoopback()} {
			token, err := New("dir", netip.AddrPortFrom(listener, 80))
			if err != nil {
				t.Fatal(err)
			}
			if got := token.IsFor(peer); got != ip.IsLoopback() {
				t.Errorf("token of %s: IsFor(%s) = %v, want true only for loopback", listener, peer, got)
			}
			token.AllowNetwork()
			if got := token.IsFor(peer); got != want {
				t.Errorf("network token of %s: IsFor(%s) = %v, want %v", listener, peer, got, want)
			}

			token, err = NewForPeerPort("dir", netip.AddrPortFrom(listener, 80))
			if err != nil {
				t.Fatal(err)
			}
			if got := token.IsFor(peer); got != want {
				t.Errorf("token of the peer port %s: IsFor(%s) = %v, want %v", listener, peer, got, want)
			}
		}
	}
}

func TestFindSkipsTokenOfPeerPort(t *testing.T) {
	dir := t.TempDir()
	peer, err := NewForPeerPort(dir, netip.MustParseAddrPort("127.0.0.1:7400"))
	if err != nil {
		t.Fatal(err)
	}
	if err := peer.Write(); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(peer.File); err != nil {
		t.Errorf("Read(%s) = %v, want the token", peer.File, err)
	}
	if found, err := Find(dir); err == nil {
		t.Errorf("Find() = %s, want no token", found.File)
	}
}

func TestWriteReplacesWorldReadableTokenFileWithPrivateOne(t *testing.T) {
	token, err := New(t.TempDir(), netip.MustParseAddrPort("127.0.0.1:80"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(token.File, []byte("stale"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := token.Write(); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(token.File)
	if err != nil || info.Mode().Perm() != 0o600 && runtime.GOOS != "windows" {
		t.Errorf("token file = %v, %v, want mode 0600", info, err)
	}
}

func TestReadRejectsNonTokenFilesWithoutLeakingContent(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"admin-1.token": "hunter2", "admin-2.token": "strata-local/hunter2/x",
		"password": "strata-local/127.0.0.1:80/hunter2",
	} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(file); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Read(%s) = %v, want an error without the content", name, err)
		}
	}
}
