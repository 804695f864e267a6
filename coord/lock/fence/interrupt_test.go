package fence_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock/fence"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// pipeServer serves fence.Middleware over unbuffered in-memory connections, on fake time. Requests
// for /stale run the given handler. All others succeed, unless they overlap with that handler or
// their context is done.
type pipeServer struct {
	t      *testing.T
	conns  chan net.Conn
	closed chan struct{}
}

func newPipeServer(t *testing.T, stale http.HandlerFunc) *pipeServer {
	s := &pipeServer{t: t, conns: make(chan net.Conn), closed: make(chan struct{})}
	var running atomic.Bool
	fenced := fence.Middleware(fence.NewChecker(nil), func(*http.Request) string { return "db" },
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/stale" {
				running.Store(true)
				defer running.Store(false)
				stale(w, r)
			} else if running.Load() || r.Context().Err() != nil {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}))
	server := &http.Server{Protocols: new(http.Protocols),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("timeout") {
				ctx, cancel := context.WithTimeout(r.Context(), time.Second)
				defer cancel()
				r = r.WithContext(ctx)
			}
			fenced.ServeHTTP(w, r)
		})}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(s)
	t.Cleanup(func() {
		server.Close()
		time.Sleep(time.Minute) // the server lingers before it closes a failed connection
	})
	return s
}

func (s *pipeServer) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *pipeServer) Close() error   { close(s.closed); return nil }
func (s *pipeServer) Addr() net.Addr { return &net.TCPAddr{} }

func (s *pipeServer) dial() net.Conn {
	client, server := net.Pipe()
	s.conns <- server
	return client
}

// send writes a request with token 1 that announces a body of four bytes, and returns once its
// handler is blocked.
func (s *pipeServer) send(target, body string) net.Conn {
	c := s.dial()
	fmt.Fprintf(c, "PUT %s HTTP/1.1\r\nHost: x\r\n%s: 1\r\nContent-Length: 4\r\n\r\n%s", target,
		fence.Header, body)
	synctest.Wait()
	return c
}

// put sends a request with the given token on c, and returns the response's status.
func put(c net.Conn, token int) (int, error) {
	c.SetDeadline(time.Now().Add(10 * time.Second))
	_, err := fmt.Fprintf(c, "PUT / HTTP/1.1\r\nHost: x\r\n%s: %d\r\n\r\n", fence.Header, token)
	if err != nil {
		return 0, err
	}
	return readStatus(c)
}

func readStatus(c net.Conn) (int, error) {
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(io.Discard, response.Body)
	return response.StatusCode, err
}

// expectSuccessor checks that a request with token 2 succeeds.
func (s *pipeServer) expectSuccessor() {
	if status, err := put(s.dial(), 2); status != http.StatusOK {
		s.t.Errorf("the successor's PUT = %d, %v, want 200", status, err)
	}
}

func readBody(w http.ResponseWriter, r *http.Request) {
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
}

func writeEndlessly(w http.ResponseWriter, _ *http.Request) {
	chunk := make([]byte, 64<<10)
	for err := error(nil); err == nil; {
		_, err = w.Write(chunk)
	}
}

func TestPausedHolderDoesNotBlockSuccessor(t *testing.T) {
	for name, tc := range map[string]struct {
		target, body string
		handler      http.HandlerFunc
	}{
		"reading the body":      {"/stale", "ha", readBody},
		"after another timeout": {"/stale?timeout", "ha", readBody},
		"closing the body": {"/stale", "ha", func(_ http.ResponseWriter, r *http.Request) {
			r.Body.Close()
		}},
		"responding before the body": {"/stale", "ha", writeEndlessly},
		"writing the response":       {"/stale", "full", writeEndlessly},
		"extending the deadline": {"/stale", "ha", func(w http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			time.Sleep(1500 * time.Millisecond)
			http.NewResponseController(w).SetReadDeadline(time.Time{})
			readBody(w, r)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newPipeServer(t, tc.handler)
				s.send(tc.target, tc.body)
				time.Sleep(time.Minute)
				s.expectSuccessor()
			})
		})
	}
}

func TestPausedHolderWithoutBodyDoesNotBlockSuccessor(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newPipeServer(t, writeEndlessly)
		fmt.Fprintf(s.dial(), "DELETE /stale HTTP/1.1\r\nHost: x\r\n%s: 1\r\n\r\n", fence.Header)
		synctest.Wait()
		s.expectSuccessor()
	})
}

func TestPausedHTTP2HolderDoesNotBlockSuccessor(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"reading the body": readBody, "writing the response": writeEndlessly,
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newPipeServer(t, handler)
				base := &http.Transport{Protocols: new(http.Protocols),
					DialContext: func(context.Context, string, string) (net.Conn, error) {
						return s.dial(), nil
					}}
				base.Protocols.SetUnencryptedHTTP2(true)
				body, upload := io.Pipe()
				defer upload.Close()
				request, _ := http.NewRequestWithContext(t.Context(), http.MethodPut,
					"http://x/stale", body)
				request.Header.Set(fence.Header, "1")
				go base.RoundTrip(request)
				synctest.Wait()
				s.expectSuccessor()
			})
		})
	}
}

func TestSlowHolderIsNotInterruptedWithoutSuccessor(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newPipeServer(t, readBody).send("/stale?timeout", "ha")
		time.Sleep(time.Minute)
		go io.Copy(c, strings.NewReader("lf"))
		if status, err := readStatus(c); status != http.StatusOK {
			t.Errorf("PUT = %d, %v, want 200", status, err)
		}
	})
}

func TestSupersededHolderReceivesResponse(t *testing.T) {
	for name, tc := range map[string]struct {
		body     string
		cleanup  time.Duration
		want     int
		reusable bool
	}{
		"prompt handler":  {"full", 0, http.StatusOK, true},
		"slow handler":    {"full", 3500 * time.Millisecond, http.StatusOK, true},
		"incomplete body": {"ha", 0, http.StatusBadRequest, false},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newPipeServer(t, func(w http.ResponseWriter, r *http.Request) {
					readBody(w, r)
					<-r.Context().Done()
					time.Sleep(tc.cleanup)
				})
				c := s.send("/stale", tc.body)
				s.expectSuccessor()
				if status, err := readStatus(c); status != tc.want {
					t.Errorf("the stale PUT = %d, %v, want %d", status, err, tc.want)
				}
				time.Sleep(time.Minute)
				if status, err := put(c, 3); (status == http.StatusOK) != tc.reusable {
					t.Errorf("the connection's next PUT = %d, %v, want success: %v", status, err,
						tc.reusable)
				}
			})
		})
	}
}

// The server discards the body when the handler flushes, and then reads ahead.
func TestInterruptionDoesNotCancelLaterRequestsOfConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newPipeServer(t, func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusNoContent)
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			time.Sleep(1500 * time.Millisecond)
		})
		c := s.send("/stale", "full")
		if status, err := readStatus(c); status != http.StatusNoContent {
			t.Fatalf("PUT = %d, %v, want 204", status, err)
		}
		s.expectSuccessor()
		if status, err := put(c, 3); status != http.StatusOK && err != io.ErrClosedPipe {
			t.Errorf("the connection's next PUT = %d, %v, want 200 or a closed connection", status, err)
		}
	})
}
