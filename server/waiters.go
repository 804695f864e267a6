package server

import (
	"fmt"
	"math"
	"net/http"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/sys/memlimit"
)

const (
	// waiterBytes is the memory that is set aside for a waiting request and its connection, and
	// twice as much with TLS. Long polls and streams use 44 to 48 KiB, or 61 to 82 KiB with TLS. A
	// lock request with TLS uses 114 KiB, including its session.
	waiterBytes = 64 << 10
	// Waiting requests may use 1/waiterMemoryShare of the memory limit.
	waiterMemoryShare = 8
	// maxUploadBytes is the budget for request bodies under a high memory limit, or none.
	maxUploadBytes = 256 << 20
	// defaultResponseBytes is the budget for large responses without a memory limit.
	defaultResponseBytes = 1 << 30
	// noMemoryLimit is waiters.maxBytes for the Go runtime's default limit.
	noMemoryLimit = math.MaxInt64 / waiterMemoryShare
)

// waiters limits the HTTP requests that wait: long polls, event streams, lock requests, and large
// responses, which wait for their clients.
//
// With its first such request, a connection takes a place here, and exchanges its slot in the admin
// listener for a descriptor from the shared budget. The slots therefore remain for probes, renewals
// and commands. The connection keeps its place between two polls, unless a request finds no free
// one: the listener then closes the connection that has been idle longest. If none is idle, the
// request is refused, and its connection is closed.
//
// A minimum of places is available regardless of memory and of ZooKeeper connections. If such a
// place gets no descriptor, its connection keeps the slot.
//
// The listener speaks only HTTP/1, so a connection has one request at a time. In an application's
// own HTTP server, which may use HTTP/2, each request takes a place instead.
type waiters struct {
	descriptors    *semaphore.Weighted // shared with the ZooKeeper listeners
	maxDescriptors int
	minPlaces      int

	mu       sync.Mutex
	count    int          // the places in use; guarded by mu
	inSlots  atomic.Int64 // those without a descriptor; written under mu
	bytes    int64        // their memory; guarded by mu
	maxBytes int64        // guarded by mu
}

// place is the permission for a request or a connection to wait.
type place struct {
	bytes         int64
	hasDescriptor bool
}

func newWaiters(files uint64) *waiters {
	w := &waiters{
		descriptors:    semaphore.NewWeighted(int64(maxClientsFor(files))),
		maxDescriptors: maxWaitingFor(files), minPlaces: adminConnectionsFor(files) / 2,
		maxBytes: noMemoryLimit,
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

// uploadBytes returns the budget for request bodies. A body takes about twice its size until it is
// stored, so uploads get the same share of the memory limit as waiters.
func (w *waiters) uploadBytes() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return min(w.maxBytes/2, maxUploadBytes)
}

// maxBody returns the limit for a single request body, which is a seventh of the lowest memory
// limit. Garbage can fill the heap up to the runtime's limit before a body is allocated in one
// piece. The body must therefore fit in the margin that "strata serve" leaves above that limit,
// which is 34 MiB in a container of 256 MiB.
func (w *waiters) maxBody() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.maxBytes * waiterMemoryShare / 7
}

// responseBytes returns the budget for large responses, which get the same share of the memory
// limit as waiters.
func (w *waiters) responseBytes() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.maxBytes == noMemoryLimit {
		return defaultResponseBytes
	}
	return w.maxBytes
}

// acquire takes a place for r, or fails immediately.
func (w *waiters) acquire(r *http.Request) (*place, error) {
	p := &place{bytes: waiterBytes}
	if r.TLS != nil {
		p.bytes *= 2
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	guaranteed := w.count < w.minPlaces
	if !guaranteed && w.bytes+p.bytes > w.maxBytes {
		return nil, w.refuse("raise the memory limit")
	}
	p.hasDescriptor = w.count-int(w.inSlots.Load()) < w.maxDescriptors && w.descriptors.TryAcquire(1)
	switch {
	case p.hasDescriptor:
	case guaranteed:
		w.inSlots.Add(1)
	case w.count >= longpoll.DefaultLimit:
		return nil, w.refuse("add members")
	default:
		return nil, w.refuse("raise the open file limit (ulimit -n, or LimitNOFILE in systemd)")
	}
	w.count++
	w.bytes += p.bytes
	return p, nil
}

// refuse returns the error for a request without a place. The caller must hold w.mu.
func (w *waiters) refuse(remedy string) error {
	return fmt.Errorf("this server has reached its limit of %d long polls, streams, lock requests and large responses: use another member, run an agent on each host, or %s",
		w.count, remedy)
}

func (w *waiters) release(p *place) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count--
	w.bytes -= p.bytes
	if p.hasDescriptor {
		w.descriptors.Release(1)
	} else {
		w.inSlots.Add(-1)
	}
}

// takePlace implements admin.Config.TakePlace.
func (w *waiters) takePlace(response http.ResponseWriter, r *http.Request) (release func(), err error) {
	c := connOf(r)
	if c == nil {
		p, err := w.acquire(r)
		return func() { w.release(p) }, err
	}

	// Close a refused connection. Also close that of a lock, because other waiters could otherwise
	// close it between the lock's renewals.
	if err = c.takePlace(w, r); err != nil || r.Method == http.MethodPost {
		response.Header().Set("Connection", "close")
	} else {
		response.Header().Del("Connection") // limitKeepAlive applies only to connections without a place
	}
	return func() {}, err // the connection keeps its place
}
