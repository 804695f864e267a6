package admin

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

const (
	testResponse    = 1 << 20
	testConnections = 8 // gives 7 slots, 2 of which large responses may keep
	treeURL         = "/v1/tree?path=/a"
)

// downloadServer serves the API on pipes. The endpoints of applications send testResponse bytes.
type downloadServer struct {
	pipeListener
	t      *testing.T
	shared []byte       // if not nil, all responses send this buffer
	places atomic.Int64 // the free places
}

func newDownloadServer(t *testing.T, budget, places int64) *downloadServer {
	s := &downloadServer{pipeListener: make(pipeListener), t: t}
	s.places.Store(places)
	cfg := Config{
		Connections: testConnections, ResponseBytes: func() int64 { return budget },
		Node: FakeNode{OnBackup: func(w io.Writer, _ bool) error {
			_, err := w.Write(make([]byte, testResponse))
			return err
		}}.Open,
		TakePlace: func(http.ResponseWriter, *http.Request) (func(), error) {
			release := func() { s.places.Add(1) }
			if s.places.Add(-1) < 0 {
				release()
				return nil, httpjson.Errorf(http.StatusServiceUnavailable, "no place is free")
			}
			return release, nil
		},
	}
	web := &http.Server{Handler: FakeHandlerWith(t, cfg, func(w http.ResponseWriter, _ *http.Request) {
		body := s.shared
		if body == nil {
			body = make([]byte, testResponse)
		}
		w.Header().Set("ETag", `"tag"`)
		httpjson.Send(w, http.StatusOK, "application/octet-stream", body)
	})}
	go web.Serve(s)
	t.Cleanup(func() {
		time.Sleep(time.Second) // net/http lingers before it closes a connection
		close(s.pipeListener)
		web.Close()
		if free := s.places.Load(); free != places {
			t.Errorf("free places after all requests = %d, want %d", free, places)
		}
	})
	return s
}

// start sends a request, and returns its connection without reading from it.
func (s *downloadServer) start(method, url string) net.Conn {
	ours, theirs := net.Pipe()
	s.t.Cleanup(func() { ours.Close() })
	s.pipeListener <- theirs
	fmt.Fprintf(ours, "%s %s HTTP/1.1\r\nHost: localhost\r\n\r\n", method, url)
	synctest.Wait()
	return ours
}

// download reads a response, with a pause after every 32 KiB. It returns the status, or "truncated".
func download(c net.Conn, pause time.Duration) string {
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return "truncated"
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK && resp.Header.Get("ETag") != "" {
		return "a refusal with the header of the dropped response"
	}
	for {
		_, err := io.CopyN(io.Discard, resp.Body, 32<<10)
		if errors.Is(err, io.EOF) {
			return strconv.Itoa(resp.StatusCode)
		} else if err != nil {
			return "truncated"
		}
		time.Sleep(pause)
	}
}

// expect checks the result of a prompt client's request, and the time that it takes.
func (s *downloadServer) expect(method, url, want string, within time.Duration) {
	s.t.Helper()
	began := time.Now()
	got := download(s.start(method, url), 0)
	if took := time.Since(began); got != want || took > within {
		s.t.Errorf("%s %s = %s after %v, want %s within %v", method, url, got, took, want, within)
	}
}

func TestSlowReadersLeaveSlotsToRenewals(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newDownloadServer(t, 1<<30, 100)
		for range 3 * testConnections {
			s.start("GET", treeURL)
		}
		s.expect("PUT", "/v1/locks/holder?path=/a", "200", 0)
		s.expect("GET", treeURL, "200", 0)
	})
}

func TestOnlyReadsAreRefusedWithoutPlace(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newDownloadServer(t, 1<<30, 0)
		s.expect("GET", treeURL, "200", 0)
		for range testConnections / 4 {
			s.start("GET", treeURL)
		}
		s.expect("GET", treeURL, "503", 0)
		s.expect("PUT", "/v1/locks/holder?path=/a", "200", 0)
	})
}

func TestResponseEndsOnlyIfWriteBlocksTooLong(t *testing.T) {
	for pause, want := range map[time.Duration]string{
		delivery.MaxPause/2 - time.Second: "200", // the reads do not align with the server's writes
		delivery.MaxPause + time.Second:   "truncated",
	} {
		faketime.Test(t, func(t *testing.T) {
			s := newDownloadServer(t, 1<<30, 1)
			if got := download(s.start("GET", treeURL), pause); got != want {
				t.Errorf("download with pauses of %v = %s, want %s", pause, got, want)
			}
		})
	}
}

func TestSmallBackupWaitsForPausedClient(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDownloadServer(t, 1<<30, 1).start("GET", "/v1/backup")
		time.Sleep(2 * maxBackupPause)
		if got := download(c, 0); got != "200" {
			t.Errorf("backup after a pause = %s, want 200", got)
		}
	})
}

func TestPausedReadersYieldTheirMemory(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newDownloadServer(t, 2*testResponse, 100)
		first := s.start("GET", treeURL)
		for range 50 {
			s.start("GET", treeURL)
		}
		s.expect("GET", treeURL, "200", 7*time.Second)
		if got := download(first, 0); got != "truncated" {
			t.Errorf("download of the first paused client = %s, want truncated", got)
		}
	})
}

func TestReadWaitsForMemoryOfReadersThatProgress(t *testing.T) {
	// The only response that fits takes 32 pauses.
	for pause, want := range map[time.Duration][]string{
		time.Second / 4: {"200", "200"},
		2 * time.Second: {"200", "503"},
	} {
		faketime.Test(t, func(t *testing.T) {
			s := newDownloadServer(t, testResponse/2, 100)
			slow, done := s.start("GET", treeURL), make(chan string)
			go func() { done <- download(slow, pause) }()
			s.expect("PUT", "/v1/locks/holder?path=/a", "200", 0)

			began := time.Now()
			second := download(s.start("GET", treeURL), 0)
			if waited := time.Since(began); waited < 7*time.Second || waited > maxIdleWait+time.Second {
				t.Errorf("pauses of %v: the second read waited %v, want 7s to %v", pause, waited, maxIdleWait)
			}
			if got := []string{<-done, second}; !slices.Equal(got, want) {
				t.Errorf("pauses of %v: downloads = %q, want %q", pause, got, want)
			}
		})
	}
}

func TestSharedBufferIsChargedOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newDownloadServer(t, 2*testResponse, 100)
		s.shared = make([]byte, testResponse)
		for range 50 {
			s.start("GET", treeURL)
		}
		s.expect("GET", treeURL, "200", 0)
	})
}
