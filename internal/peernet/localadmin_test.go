package peernet

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
)

func openWithLocalToken(t *testing.T, dir string) *Port {
	t.Helper()
	p, err := Open(System(), "127.0.0.1:0", Options{LocalTokenDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

func TestLocalAdminNeedsTheTokenFile(t *testing.T) {
	expect := func(name string, p *Port, n Network, want LocalRole) {
		t.Helper()
		c, err := DialAgent(t.Context(), n, p.Addr().String(), nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		defer c.Close()
		accepted, err := p.Listener(Agents).Accept()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		defer accepted.Close()
		if got := LocalRoleOf(accepted); got != want {
			t.Errorf("%s: LocalRoleOf = %v, want %v", name, got, want)
		}
	}
	p, admin := openWithLocalToken(t, t.TempDir()), WithLocalToken(System(), LocalAdmin)
	expect("readable token", p, admin, LocalAdmin)
	expect("login", p, WithLocalToken(System(), LocalLogin), LocalLogin)
	expect("ordinary agent", p, System(), NoLocalRole)
	expect("member without a token", openWithLocalToken(t, ""), admin, NoLocalRole)

	wrong := *p.localToken
	wrong.Value += "x"
	if err := wrong.Write(); err != nil {
		t.Fatal(err)
	}
	expect("wrong token", p, admin, NoLocalRole)
	if err := wrong.Remove(); err != nil {
		t.Fatal(err)
	}
	expect("unreadable token", p, admin, NoLocalRole)
}

func TestOnlyAddressesOfOtherHostsAreRemote(t *testing.T) {
	remote := map[string]bool{"203.0.113.77": true, "0.0.0.0": false, "": false}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		remote[a.(*net.IPNet).IP.String()] = false
	}
	for host, want := range remote {
		if got := isRemote(t.Context(), System(), net.JoinHostPort(host, "7400")); got != want {
			t.Errorf("isRemote(%q) = %v, want %v", host, got, want)
		}
	}
}

func TestLocalTokenIsSentOnlyToItsPort(t *testing.T) {
	p := openWithLocalToken(t, t.TempDir())
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	received := make(chan []byte, 1)
	go func() {
		defer close(received)
		if c, err := other.Accept(); err == nil {
			defer c.Close()
			_, _ = c.Write(encodeText(p.localToken.File))
			b, _ := io.ReadAll(c)
			received <- b
		}
	}()
	_, err = localAdminNetwork{System(), LocalAdmin}.dialWithToken(t.Context(), other.Addr().String())
	if got := <-received; !errors.Is(err, errNoLocalToken) || string(got) != "L" {
		t.Errorf("dial another port: sent %q, %v; want no token", got, err)
	}
	p.Close()
	if _, err := os.Stat(p.localToken.File); !os.IsNotExist(err) {
		t.Errorf("token file after Close: %v, want it deleted", err)
	}
}
