package admin_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// oneConnListener accepts the connections that are sent to conns. A nil value closes it.
type oneConnListener struct {
	net.Listener
	conns chan net.Conn
}

func (l oneConnListener) Accept() (net.Conn, error) {
	if c := <-l.conns; c != nil {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l oneConnListener) Close() error   { return nil }
func (l oneConnListener) Addr() net.Addr { return new(net.TCPAddr) }

// TestStalledRequestBodyClosesConnection covers handlers that read the body, and handlers that
// reject the request without reading it.
func TestStalledRequestBodyClosesConnection(t *testing.T) {
	for name, header := range map[string]string{"refused": "",
		"read": "Strata-Confirm: restore\r\n"} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := admin.FakeHandler(t, admin.Config{Status: leaderStatus,
					Node: admin.FakeNode{OnRestore: func(backup io.Reader) (coord.Restored, error) {
						_, err := io.Copy(io.Discard, backup)
						return coord.Restored{}, err
					}}.Open})
				ours, theirs := net.Pipe()
				l := oneConnListener{conns: make(chan net.Conn, 1)}
				l.conns <- theirs
				server := &http.Server{Handler: h}
				served := make(chan error)
				go func() { served <- server.Serve(l) }()
				go io.Copy(ours, io.MultiReader(strings.NewReader("POST /v1/restore HTTP/1.1\r\nHost: localhost\r\n"+
					header+"Content-Length: 1000\r\n\r\nabc")))
				began := time.Now()
				resp, err := http.ReadResponse(bufio.NewReader(ours), nil)
				if took := time.Since(began); err != nil || resp.StatusCode/100 == 2 ||
					took > time.Minute {
					t.Errorf("response = %+v, %v after %v, want an error status within a minute",
						resp, err, took)
				} else if _, err := io.ReadAll(resp.Body); err != nil || !resp.Close {
					t.Errorf("read the response: %v, Close = %v, want the connection to be closed",
						err, resp.Close)
				}
				io.Copy(io.Discard, ours) // net/http lingers before it closes the connection
				l.conns <- nil
				<-served
				server.Close()
				ours.Close()
			})
		})
	}
}
