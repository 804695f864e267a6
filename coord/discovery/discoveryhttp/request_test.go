package discoveryhttp

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// Whatever a body says, it is refused with 4xx, or makes an instance within the bounds.
func FuzzRequest(f *testing.F) {
	for _, body := range []string{"", "{}", "null", `{"address": "a:1"}`, `{"address": "[::1]:80", "weight": 0.5}`,
		`{"ports": {"a": 1}, "metadata": {"zone": "x", "weight": "-1"}, "zone": "b", "ttl": "1m"}`,
		`{"state": "draining", "why": "\u0000\n", "load": 1e300}`, `{"ready": [1], "since": {}, "by": 1}`, `{"a`, "\xff"} {
		f.Add("a:1", body)
	}
	f.Fuzz(func(t *testing.T, id, body string) {
		w := httptest.NewRecorder()
		q, err := readRequest(w, httptest.NewRequest(http.MethodPut, "/", strings.NewReader(body)))
		if err == nil {
			err = q.complete(id)
		}
		if err != nil {
			if fail(w, err); w.Code/100 != 4 {
				t.Errorf("%q is answered with %d: %v", body, w.Code, err)
			}
			return
		}
		i := discovery.Instance{ID: id, Addr: q.Address}
		q.applyTo(&i)
		q.applyStateTo(&i)
		if discovery.CheckAddr(i.Addr) != nil || i.TTL < minTTL || i.TTL > maxTTL || i.Load < 0 ||
			len(i.Why) > maxBody {
			t.Errorf("%q makes %+v", body, i)
		}
	})
}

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

// A client that stops in the middle of a body does not keep its connection.
func TestBodyThatDoesNotCome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		l := single{conns: make(chan net.Conn, 1)}
		l.conns <- theirs
		server := &http.Server{Handler: http.HandlerFunc(new(Handler).put)}
		served := make(chan error)
		go func() { served <- server.Serve(l) }()
		go io.WriteString(ours, "PUT /v1/services/api/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{")
		began := time.Now()
		answer, err := http.ReadResponse(bufio.NewReader(ours), nil)
		if took := time.Since(began); err != nil || answer.StatusCode != http.StatusBadRequest ||
			took > maxPause {
			t.Errorf("%+v, %v after %v", answer, err, took)
		} else if text, err := io.ReadAll(answer.Body); err != nil ||
			!strings.Contains(string(text), "read the request body") {
			t.Errorf("%s, %v", text, err)
		}
		l.conns <- nil
		<-served
		server.Close()
		ours.Close()
	})
}
