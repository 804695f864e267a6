package admin

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

const (
	testBudget  = 4 << 20
	testUpload  = 1 << 20
	testMaxBody = 4 * testBudget
	testReading = 32
)

// uploadServer is an HTTP server on pipes, whose handler holds each body for some time.
type uploadServer struct {
	t       *testing.T
	uploads *uploads
	conns   pipeListener
	clients sync.WaitGroup
	peak    atomic.Int64 // of uploads.bytes
}

// pipeListener accepts the connections that it receives, until it is closed as a channel.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c := <-l; c != nil {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (pipeListener) Close() error   { return nil }
func (pipeListener) Addr() net.Addr { return new(net.TCPAddr) }

func newUploadServer(t *testing.T, writeTime time.Duration) *uploadServer {
	u := &uploads{
		maxBytes: func() int64 { return testBudget }, maxBody: func() int64 { return testMaxBody },
		maxReading: testReading,
	}
	s := &uploadServer{t: t, uploads: u, conns: make(chan net.Conn)}
	limited := u.limit(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/refused" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		var body io.Reader = r.Body
		if r.URL.Path == "/v1/restore" {
			body = spooledBody(r)
		}
		if _, err := io.Copy(io.Discard, body); err != nil {
			httpjson.Error(w, httpjson.BadRequest("read the body: %w", err))
			return
		}
		u.mu.Lock()
		s.peak.Store(max(s.peak.Load(), u.bytes))
		u.mu.Unlock()
		time.Sleep(writeTime)
		if err := r.Context().Err(); err != nil {
			httpjson.Error(w, err)
		}
	}))
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		delivery.Serve(limited, w, r)
	})}
	go web.Serve(s.conns)
	t.Cleanup(func() {
		s.clients.Wait()
		time.Sleep(writeTime + time.Second) // net/http lingers before it closes a connection
		close(s.conns)
		web.Close()
		if u.bytes != 0 || u.overdrawn != nil || len(u.reading) != 0 {
			t.Errorf("uploads = %+v after all requests, want nothing in use", u)
		}
	})
	return s
}

// upload sends a request whose body has the given length, or is chunked if that is -1. It returns a
// function that checks the response, and the time until that arrived.
func (s *uploadServer) upload(
	path string, length int, body io.Reader,
) (expect func(status int, within time.Duration)) {
	ours, theirs := net.Pipe()
	s.conns <- theirs
	began, done := time.Now(), make(chan struct{})
	var resp *http.Response
	var err error
	var took time.Duration
	s.clients.Go(func() {
		if length == -1 {
			httptest.NewRequest(http.MethodPut, path, io.MultiReader(body)).Write(ours)
			return
		}
		fmt.Fprintf(ours, "PUT %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", path, length)
		io.Copy(ours, body)
	})
	s.clients.Go(func() {
		defer close(done)
		defer ours.Close()
		resp, err = http.ReadResponse(bufio.NewReader(ours), nil)
		took = time.Since(began)
	})
	synctest.Wait()
	return func(status int, within time.Duration) {
		s.t.Helper()
		<-done
		if err != nil || resp.StatusCode != status || took > within {
			s.t.Fatalf("response = %+v, %v after %v, want %d within %v", resp, err, took, status, within)
		}
		if status == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") == "" {
			s.t.Error("the refusal has no Retry-After")
		}
	}
}

func zeros(n int) io.Reader { return bytes.NewReader(make([]byte, n)) }

// trickle returns one byte every 100 milliseconds.
type trickle struct{}

func (trickle) Read([]byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return 1, nil
}

func TestConcurrentUploadsSucceedWithinBudget(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newUploadServer(t, 200*time.Millisecond)
		var all []func(int, time.Duration)
		for range 20 {
			all = append(all, s.upload("/", testUpload, zeros(testUpload)))
		}
		for _, expect := range all {
			expect(http.StatusOK, maxMemoryWait)
		}
		if peak, want := s.peak.Load(), int64(testBudget+testUpload+20*2*smallBody); peak > want {
			t.Errorf("peak memory = %d, want at most %d", peak, want)
		}
	})
}

func TestFullUploadBudgetRefusesOnlyLargeBodies(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const writeTime = time.Minute // longer than any read deadline
		s := newUploadServer(t, writeTime)
		oversized := s.upload("/", 2*testBudget, zeros(2*testBudget))
		filler := s.upload("/", testBudget, zeros(testBudget))
		large := s.upload("/", testUpload, zeros(testUpload))
		small := s.upload("/", smallBody, zeros(smallBody))
		backup := s.upload("/v1/restore", 2*testBudget, zeros(2*testBudget))
		large(http.StatusServiceUnavailable, maxMemoryWait)
		small(http.StatusOK, writeTime)
		backup(http.StatusOK, writeTime)
		oversized(http.StatusOK, writeTime)
		filler(http.StatusOK, writeTime)
	})
}

func TestBodyThatMemoryCannotHoldIsRefused(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const tooLarge = http.StatusRequestEntityTooLarge
		s := newUploadServer(t, 0)
		s.upload("/", testMaxBody, zeros(testMaxBody))(http.StatusOK, 0)
		s.upload("/", testMaxBody+1, zeros(1))(tooLarge, delivery.MaxDiscard)
		s.upload("/", -1, zeros(testMaxBody))(http.StatusOK, 0)
		s.upload("/", -1, zeros(2*testMaxBody))(tooLarge, delivery.MaxDiscard)
		s.upload("/v1/restore", 2*testMaxBody, zeros(2*testMaxBody))(http.StatusOK, 0)
	})
}

func TestSlowUploadYieldsMemoryOnlyWhenNeeded(t *testing.T) {
	for name, rest := range map[string]io.Reader{"stalled": zeros(0), "trickling": trickle{}} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newUploadServer(t, 0)
				const small = 100 // takes ten seconds
				harmless := s.upload("/", small, io.LimitReader(trickle{}, small))
				slow := s.upload("/", 4*testBudget, io.MultiReader(zeros(2*testBudget), rest))
				s.upload("/", 2*testBudget, zeros(2*testBudget))(http.StatusOK, 2*slowUpload)
				slow(http.StatusServiceUnavailable, 2*slowUpload)
				harmless(http.StatusOK, 10*time.Second)

				const tail = 600 // takes a minute
				s.upload("/", 2*testBudget+tail,
					io.MultiReader(zeros(2*testBudget), io.LimitReader(trickle{}, tail)),
				)(http.StatusOK, time.Minute)
			})
		})
	}
}

func TestSlowUploadsWithinBudgetAllSucceed(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newUploadServer(t, 0)
		const tail = 100 // takes ten seconds
		var all []func(int, time.Duration)
		for range 3 {
			all = append(all, s.upload("/", testUpload+tail,
				io.MultiReader(zeros(testUpload), io.LimitReader(trickle{}, tail))))
		}
		for _, expect := range all {
			expect(http.StatusOK, 10*time.Second)
		}
	})
}

func TestLongestStalledUploadYieldsItsConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newUploadServer(t, 0)
		const length = 100
		progressing := s.upload("/v1/restore", length, io.LimitReader(trickle{}, length))
		var stalled []func(int, time.Duration)
		for range 2 * testReading {
			stalled = append(stalled, s.upload("/", length, zeros(1)))
			time.Sleep(10 * time.Millisecond)
		}
		s.upload("/", length, zeros(length))(http.StatusOK, 0)
		stalled[0](http.StatusServiceUnavailable, time.Second)
		progressing(http.StatusOK, 10*time.Second)
	})
}

func TestUnreadBodyDoesNotDelayRefusal(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		newUploadServer(t, 0).upload("/refused", 1000, zeros(1))(http.StatusForbidden, delivery.MaxDiscard)
	})
}

// steady returns smallBody bytes every 100 milliseconds, as a slow link does.
type steady struct{ left int }

func (s *steady) Read(p []byte) (int, error) {
	if s.left == 0 {
		time.Sleep(100 * time.Millisecond)
		s.left = smallBody
	}
	n := min(len(p), s.left)
	s.left -= n
	return n, nil
}

func TestUploadBeyondBudgetLeavesItToOthers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newUploadServer(t, time.Minute)
		oversized := s.upload("/", 2*testBudget, zeros(2*testBudget))
		s.upload("/", testUpload, zeros(testUpload))(http.StatusOK, time.Minute)
		oversized(http.StatusOK, time.Minute)
	})
}

// If such uploads ended each other, clients that retry would never finish.
func TestProgressingUploadsDoNotEndEachOther(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newUploadServer(t, 0)
		const length = testBudget + testUpload // takes eight seconds
		first := s.upload("/", length, io.LimitReader(new(steady), length))
		second := s.upload("/", length, io.LimitReader(new(steady), length))
		first(http.StatusOK, 10*time.Second)
		second(http.StatusOK, 10*time.Second)
	})
}

func TestBurstOfPromptBodiesKeepsItsConnections(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newUploadServer(t, 0)
		const length = 3 // takes 300 milliseconds, like a round trip for "Expect: 100-continue"
		var all []func(int, time.Duration)
		for range 2 * testReading {
			all = append(all, s.upload("/", length, io.LimitReader(trickle{}, length)))
		}
		for _, expect := range all {
			expect(http.StatusOK, slowUpload)
		}
	})
}

func TestFloodOfStalledBodiesYieldsConnections(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newUploadServer(t, 0)
		var stalled []func(int, time.Duration)
		for range 2*testReading + 1 {
			stalled = append(stalled, s.upload("/", 100, zeros(1)))
		}
		stalled[0](http.StatusServiceUnavailable, 0)
		for _, expect := range stalled[1 : testReading+1] {
			expect(http.StatusServiceUnavailable, slowUpload)
		}
		stalled[testReading+1](http.StatusBadRequest, maxPause+delivery.MaxDiscard)
	})
}

func TestRestoresUseNoUploadBudget(t *testing.T) {
	for _, path := range []string{"/v1/restore", "/commands/restore", "/commands/rest"} {
		faketime.Test(t, func(t *testing.T) {
			h := FakeHandler(t, Config{
				Status: func() Status { return Status{} },
				UploadBytes: func() int64 {
					t.Errorf("POST %s uses the budget for uploads", path)
					return 2 * testUpload
				},
				Node: FakeNode{OnRestore: func(r io.Reader) (coord.Restored, error) {
					_, err := io.CopyN(io.Discard, r, 2*smallBody)
					return coord.Restored{}, err
				}}.Open,
			})
			r := httptest.NewRequest(http.MethodPost, "http://localhost"+path, zeros(testUpload))
			r.RemoteAddr = "127.0.0.1:1"
			r.Header.Set("Strata-Confirm", "restore")
			r.Header.Set("Content-Type", "application/octet-stream")
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code != http.StatusOK {
				t.Errorf("POST %s = %d %s, want 200", path, w.Code, w.Body)
			}
		})
	}
}
