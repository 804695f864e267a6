package admin_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/admin"
)

// single is a listener with one connection.
type single struct {
	net.Listener
	conns chan net.Conn
}

func (l single) Accept() (net.Conn, error) {
	if c := <-l.conns; c != nil {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l single) Close() error   { return nil }
func (l single) Addr() net.Addr { return new(net.TCPAddr) }

// A client that stops in the middle of a body is answered and let go, also if nobody wants the
// body.
func TestBodiesThatDoNotCome(t *testing.T) {
	for name, header := range map[string]string{"refused": "",
		"read": "Strata-Confirm: restore\r\n"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, err := admin.Handler(admin.Config{Status: leader,
					Restore: func(_ context.Context, backup io.Reader) (admin.Restored, error) {
						_, err := io.Copy(io.Discard, backup)
						return admin.Restored{}, err
					}})
				if err != nil {
					t.Fatal(err)
				}
				ours, theirs := net.Pipe()
				l := single{conns: make(chan net.Conn, 1)}
				l.conns <- theirs
				server := &http.Server{Handler: h}
				served := make(chan error)
				go func() { served <- server.Serve(l) }()
				go io.Copy(ours, io.MultiReader(strings.NewReader("POST /v1/restore HTTP/1.1\r\nHost: localhost\r\n"+
					header+"Content-Length: 1000\r\n\r\nabc")))
				began := time.Now()
				answer, err := http.ReadResponse(bufio.NewReader(ours), nil)
				if took := time.Since(began); err != nil || answer.StatusCode/100 == 2 ||
					took > time.Minute {
					t.Errorf("%+v, %v after %v", answer, err, took)
				} else if _, err := io.ReadAll(answer.Body); err != nil || !answer.Close {
					t.Errorf("the connection stays: %v", err)
				}
				l.conns <- nil
				<-served
				server.Close()
				ours.Close()
			})
		})
	}
}
