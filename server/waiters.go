package server

import (
	"fmt"
	"math"
	"net/http"
	"runtime/debug"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/sys/memlimit"
	"github.com/strata-coord/strata/server/internal/httpapi"
)

const (
	// waiterBytes is the memory that is set aside for a waiting request and its connection, and
	// twice as much with TLS. Long polls and streams use 44 to 48 KiB, or 61 to 82 KiB with TLS. A
	// lock request with TLS uses 114 KiB, including its session.
	waiterBytes = 64 << 10
	// Waiting requests may use 1/waiterMemoryShare of the memory limit.
	waiterMemoryShare = 8
)

// waiters limits the HTTP requests that wait: long polls, event streams and lock requests.
//
// With its first such request, a connection gives up its slot in the admin listener, and takes a
// place here until it closes. The slots therefore remain for probes, renewals and commands, and a
// client keeps its place between two polls. A request that finds no place is refused, and its
// connection is closed. The listener speaks only HTTP/1, so a connection has one request at a time.
// In an application's own HTTP server, which may use HTTP/2, each request takes a place instead.
type waiters struct {
	descriptors *semaphore.Weighted // shared with the ZooKeeper listeners
	max         int                 // the places that the open file limit allows

	mu       sync.Mutex
	count    int   // the places in use; guarded by mu
	bytes    int64 // their memory; guarded by mu
	maxBytes int64 // guarded by mu
}

func newWaiters(files uint64) *waiters {
	w := &waiters{
		descriptors: semaphore.NewWeighted(int64(sharedFilesFor(files))),
		max:         maxWaitingFor(files), maxBytes: math.MaxInt64,
	}
	w.fitMemory(memlimit.Detect())
	w.fitMemory(debug.SetMemoryLimit(-1)) // reads the runtime's limit, which --memory-limit sets
	return w
}

// fitMemory makes the waiters respect a further memory limit in bytes, if that is positive.
func (w *waiters) fitMemory(limit int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if limit > 0 {
		w.maxBytes = min(w.maxBytes, limit/waiterMemoryShare)
	}
}

// acquire takes a place for r, or fails immediately.
func (w *waiters) acquire(r *http.Request) (release func(), _ error) {
	size := int64(waiterBytes)
	if r.TLS != nil {
		size *= 2
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var remedy string
	switch {
	case w.bytes+size > w.maxBytes:
		remedy = "raise the memory limit"
	case w.count >= longpoll.DefaultLimit:
		remedy = "add members"
	case w.count >= w.max || !w.descriptors.TryAcquire(1):
		remedy = "raise the open file limit (ulimit -n, or LimitNOFILE in systemd)"
	}
	if remedy != "" {
		return nil, fmt.Errorf("this server has reached its limit of %d long polls, streams and lock requests: use another member, run an agent on each host, or %s",
			w.count, remedy)
	}

	w.count++
	w.bytes += size
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.count--
		w.bytes -= size
		w.descriptors.Release(1)
	}, nil
}

// needsNoSlot implements admin.Config.Uncounted.
func (a *adminFrontend) needsNoSlot(r *http.Request) bool {
	c := a.accepting.Load().connOf(r)
	return c != nil && c.hasPlace() || httpapi.Waits(r)
}

// limitWaiting is middleware that applies the limit of waiters. It must run after authorization, so
// that a caller without permission takes no place.
func (a *adminFrontend) limitWaiting(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !httpapi.Waits(r) {
			next.ServeHTTP(w, r)
			return
		}
		if c := a.accepting.Load().connOf(r); c != nil {
			if err := c.takePlace(a.waiting, r); err != nil {
				w.Header().Set("Connection", "close")
				httpjson.Error(w, err)
				return
			}
			w.Header().Del("Connection") // limitKeepAlive applies only to connections with a slot
		} else {
			release, err := a.waiting.acquire(r)
			if err != nil {
				httpjson.Error(w, err)
				return
			}
			defer release()
		}
		next.ServeHTTP(w, r)
	})
}
