package peernet

import (
	"context"
	"net"
	"testing"
)

func TestRequestDeclinedByFastPathReachesRegularHandler(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := Serve(l, map[byte]Method{1: {
		Quick: func(body []byte) ([]byte, bool) { return []byte("quick"), string(body) == "quick" },
		Handle: func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
			return append([]byte("handled "), body...), nil
		},
	}}, nil)
	defer server.Close()
	client := NewClient(func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
	})
	defer client.Close()
	for request, want := range map[string]string{"quick": "quick", "other": "handled other"} {
		if got, err := client.Call(t.Context(), 1, []byte(request)); err != nil || string(got) != want {
			t.Errorf("request %q returned %q, %v; want %q", request, got, err, want)
		}
	}
}
