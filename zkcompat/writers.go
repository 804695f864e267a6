package zkcompat

import (
	"runtime"
	"slices"
	"sync"
)

// writers is a pool of goroutines that send the output of connections. The Raft apply goroutine
// completes requests and delivers events for many connections, and would stall if it made a system
// call for each. A writer never blocks on a client; see conn.send.
//
// A connection is queued at most once, because its output stays claimed while it is queued.
type writers struct {
	senders sync.Pool      // of *sender
	records sync.Pool      // of *[]byte; see tlsTransport
	work    sync.WaitGroup // tracks the writer goroutines

	mu       sync.Mutex
	nonEmpty sync.Cond // signaled when the queue is non-empty or stopped is set; uses mu
	queue    []*conn   // queue[head:] holds the waiting connections; guarded by mu
	head     int       // guarded by mu
	idle     int       // the number of idle writers; guarded by mu
	stopped  bool      // guarded by mu
}

// maxTake is the maximum number of connections that a writer dequeues at a time.
const maxTake = 16

// newWriters starts the writer goroutines. The caller must call stop.
func newWriters() *writers {
	s := &writers{senders: sync.Pool{New: newSender}}
	s.nonEmpty.L = &s.mu
	// Start more writers than processors, because each writer spends much of its time in system
	// calls.
	for range 4 * runtime.GOMAXPROCS(0) {
		s.work.Go(s.run)
	}
	return s
}

// sender returns a pooled sender for c, on which the caller must have the exclusive right to send.
// The caller must recycle it.
func (s *writers) sender(c *conn) *sender {
	q := s.senders.Get().(*sender)
	q.conn = c
	return q
}

// push queues a call of c.send. It does not block.
func (s *writers) push(c *conn) {
	s.mu.Lock()
	if s.head > 0 && len(s.queue) == cap(s.queue) && s.head >= len(s.queue)/2 {
		s.queue, s.head = slices.Delete(s.queue, 0, s.head), 0
	}
	s.queue = append(s.queue, c)
	wake := s.idle > 0
	s.mu.Unlock()
	if wake {
		s.nonEmpty.Signal()
	}
}

func (s *writers) run() {
	var batch [maxTake]*conn
	for {
		n := s.take(batch[:])
		if n == 0 {
			return
		}
		for i, c := range batch[:n] {
			batch[i] = nil
			c.send()
		}
	}
}

// take blocks until connections are queued, moves some of them into the caller's array, and returns
// their number. It returns 0 after stop.
func (s *writers) take(batch []*conn) int {
	s.mu.Lock()
	for s.head == len(s.queue) && !s.stopped {
		s.idle++
		s.nonEmpty.Wait()
		s.idle--
	}
	left := len(s.queue) - s.head
	n := min(max(left/8, 1), len(batch), left)
	copy(batch, s.queue[s.head:s.head+n])
	clear(s.queue[s.head : s.head+n])
	s.head += n
	if s.head == len(s.queue) {
		s.queue, s.head = s.queue[:0], 0
		if cap(s.queue) > keptQueue {
			s.queue = nil
		}
	}
	wake := left > n && s.idle > 0
	s.mu.Unlock()
	if wake {
		s.nonEmpty.Signal()
	}
	return n
}

// keptQueue is the largest capacity that the queue retains when it becomes empty.
const keptQueue = 1 << 17

// stop stops the writers and waits for them to exit. All connections must already be closed.
func (s *writers) stop() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	s.nonEmpty.Broadcast()
	s.work.Wait()
}
