package server

import (
	"fmt"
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
	// waiterBytes is the memory of one waiting request and its connection. It covers the most
	// expensive kind, an event stream over TLS.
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

	mu     sync.Mutex
	count  int    // the places in use; guarded by mu
	max    int    // guarded by mu
	remedy string // how to raise max; guarded by mu
}

const raiseFileLimit = "raise the open file limit (ulimit -n, or LimitNOFILE in systemd)"

func newWaiters(files uint64) *waiters {
	w := &waiters{
		descriptors: semaphore.NewWeighted(int64(sharedFilesFor(files))),
		max:         longpoll.DefaultLimit, remedy: "add servers",
	}
	w.lower(int64(maxWaitingFor(files)), raiseFileLimit)
	w.fitMemory(memlimit.Detect())
	w.fitMemory(debug.SetMemoryLimit(-1)) // reads the runtime's limit, which --memory-limit sets
	return w
}

// fitMemory lowers the number of places to fit a memory limit in bytes, if that is positive.
func (w *waiters) fitMemory(limit int64) {
	if limit > 0 {
		w.lower(limit/waiterMemoryShare/waiterBytes, "raise the memory limit")
	}
}

func (w *waiters) lower(places int64, remedy string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if places < int64(w.max) {
		w.max, w.remedy = int(places), remedy
	}
}

// acquire takes a place, which the caller must release, or fails immediately.
func (w *waiters) acquire() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	remedy := w.remedy
	if w.count < w.max {
		if w.descriptors.TryAcquire(1) {
			w.count++
			return nil
		}
		remedy = raiseFileLimit
	}
	return fmt.Errorf("this server has reached its limit of %d long polls, streams and lock requests: use another member, run an agent on each host, or %s",
		w.count, remedy)
}

func (w *waiters) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count--
	w.descriptors.Release(1)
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
			if err := c.takePlace(a.waiting); err != nil {
				w.Header().Set("Connection", "close")
				httpjson.Error(w, err)
				return
			}
			w.Header().Del("Connection") // limitKeepAlive applies only to connections with a slot
		} else {
			if err := a.waiting.acquire(); err != nil {
				httpjson.Error(w, err)
				return
			}
			defer a.waiting.release()
		}
		next.ServeHTTP(w, r)
	})
}
