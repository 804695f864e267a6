package delivery_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// pipeListener accepts the connections in the channel until it is closed.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c := <-l; c != nil {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (pipeListener) Close() error   { return nil }
func (pipeListener) Addr() net.Addr { return new(net.TCPAddr) }

// dialRefuser returns a pipe to a server that refuses every request without reading its body.
func dialRefuser(t *testing.T) net.Conn {
	refuse := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		httpjson.Text(w, http.StatusUnauthorized, "wrong token")
	})
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		delivery.Serve(refuse, w, r)
	})}
	ours, theirs := net.Pipe()
	listener := make(pipeListener, 1)
	listener <- theirs
	close(listener)
	go web.Serve(listener)
	t.Cleanup(func() {
		ours.Close()
		time.Sleep(time.Second) // net/http lingers before it closes a connection
	})
	return ours
}

// readRefusal checks that the next response is the refusal, and not "100 Continue".
func readRefusal(t *testing.T, r *bufio.Reader) (closes bool) {
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Errorf("read the response: %v", err)
		return true
	}
	defer resp.Body.Close()
	if _, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("response = %s, %v; want a complete one with status 401", resp.Status, err)
	}
	return resp.Close
}

func TestRefusedUploadCanBeSentWhole(t *testing.T) {
	const size = 8 << 20
	for name, head := range map[string]string{
		"length":  fmt.Sprintf("Content-Length: %d\r\n\r\n", size),
		"close":   fmt.Sprintf("Connection: close\r\nContent-Length: %d\r\n\r\n", size),
		"expect":  fmt.Sprintf("Expect: 100-continue\r\nContent-Length: %d\r\n\r\n", size),
		"chunked": fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", size),
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c, closes := dialRefuser(t), make(chan bool)
				go func() { closes <- readRefusal(t, bufio.NewReader(c)) }()
				fmt.Fprint(c, "PUT / HTTP/1.1\r\nHost: localhost\r\n"+head)
				if n, err := c.Write(make([]byte, size)); err != nil {
					t.Errorf("the upload failed after %d bytes: %v", n, err)
				}
				if !<-closes {
					t.Error("the response does not announce the end of the connection")
				}
			})
		})
	}
}

func TestRefusalOfSmallBodyKeepsConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := dialRefuser(t)
		responses := bufio.NewReader(c)
		for range 2 {
			fmt.Fprint(c, "PUT / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx")
			if readRefusal(t, responses) {
				t.Fatal("the server closes the connection")
			}
			time.Sleep(2 * delivery.MaxPause) // the deadlines must not outlast their request
		}
	})
}

func TestDiscardOfEndlessBodyEnds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, began := dialRefuser(t), time.Now()
		fmt.Fprint(c, "PUT / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000000\r\n\r\n")
		readRefusal(t, bufio.NewReader(c))
		var accepted time.Duration
		for accepted < time.Minute {
			if _, err := c.Write(make([]byte, 1000)); err != nil {
				break
			}
			accepted = time.Since(began)
			time.Sleep(10 * time.Millisecond)
		}
		if accepted > delivery.MaxDiscard {
			t.Errorf("the server read the body for %v, want at most %v", accepted, delivery.MaxDiscard)
		}
	})
}
