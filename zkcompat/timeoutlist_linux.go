package zkcompat

import (
	"sync"
	"time"
)

// timeoutList is a FIFO list of connections that all have the same timeout. They share one timer,
// because a timer per connection would cost more than a typical handshake.
type timeoutList struct {
	after time.Duration

	mu          sync.Mutex
	first, last *eventConn // oldest first; mu also guards the list fields of each eventConn
	timer       *time.Timer
	runs        bool // the timer is running
}

func newTimeoutList(after time.Duration) *timeoutList {
	l := &timeoutList{after: after}
	l.timer = time.AfterFunc(after, l.expire)
	l.timer.Stop()
	return l
}

func (l *timeoutList) add(e *eventConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.limit, e.until = l, time.Now().Add(l.after)
	if e.prev = l.last; e.prev != nil {
		e.prev.next = e
	} else {
		l.first = e
	}
	l.last = e
	if !l.runs {
		l.runs = true
		l.timer.Reset(l.after)
	}
}

// remove removes e if it is in the list.
func (l *timeoutList) remove(e *eventConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drop(e)
}

// drop is like remove, for callers that hold mu.
func (l *timeoutList) drop(e *eventConn) {
	if e.limit != l {
		return
	}
	if e.prev != nil {
		e.prev.next = e.next
	} else {
		l.first = e.next
	}
	if e.next != nil {
		e.next.prev = e.prev
	} else {
		l.last = e.prev
	}
	e.limit, e.prev, e.next = nil, nil, nil
}

// expire closes the connections whose timeout has passed, and resets the timer for the next one.
func (l *timeoutList) expire() {
	var late []*eventConn
	l.mu.Lock()
	now := time.Now()
	for l.first != nil && !l.first.until.After(now) {
		late = append(late, l.first)
		l.drop(l.first)
	}
	if l.runs = l.first != nil; l.runs {
		l.timer.Reset(l.first.until.Sub(now))
	}
	l.mu.Unlock()
	for _, e := range late {
		e.late.Store(true)
		e.resume()
	}
}

func (l *timeoutList) stop() { l.timer.Stop() }
