package errno

import (
	"fmt"
	"net"
	"slices"
	"syscall"
	"testing"
)

func TestWindowsCodesMatchOnlyTheirEquivalentOnWindows(t *testing.T) {
	equivalents := map[syscall.Errno][]syscall.Errno{
		syscall.EACCES:        {5, 10013},
		syscall.EADDRINUSE:    {10048},
		syscall.EADDRNOTAVAIL: {10049},
		syscall.ECONNREFUSED:  {1225, 10061},
		syscall.ECONNRESET:    {64, 1236, 10053, 10054},
		syscall.EDQUOT:        {1295},
		syscall.EHOSTUNREACH:  {1232, 10065},
		syscall.ENETUNREACH:   {1231, 10051},
		syscall.ENOSPC:        {39, 112},
		syscall.EPIPE:         {109, 232, 10058},
	}
	for unix, own := range equivalents {
		for other, codes := range equivalents {
			for _, code := range append(codes, other) {
				err, targets := fmt.Errorf("call: %w", code), []syscall.Errno{syscall.EINVAL, unix}
				want := code == unix
				if got := is("linux", err, targets); got != want {
					t.Errorf("on Linux, code %d matches %q: %t, want %t", code, unix, got, want)
				}
				want = want || slices.Contains(own, code)
				if got := is("windows", err, targets); got != want {
					t.Errorf("on Windows, code %d matches %q: %t, want %t", code, unix, got, want)
				}
			}
		}
	}
}

func TestErrorsOfRealSocketsAreRecognized(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := net.Listen("tcp", l.Addr().String()); !Is(err, syscall.EADDRINUSE) {
		t.Errorf("second Listen = %v, want EADDRINUSE", err)
	}

	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	if _, err := net.Dial("tcp", l.Addr().String()); !Is(err, syscall.ECONNREFUSED) {
		t.Errorf("Dial without a listener = %v, want ECONNREFUSED", err)
	}

	server.(*net.TCPConn).SetLinger(0)
	server.Close()
	if _, err := client.Read(make([]byte, 1)); !Is(err, syscall.ECONNRESET) {
		t.Errorf("Read after a reset = %v, want ECONNRESET", err)
	}
}
