package agentserver

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
)

const (
	// maxBacklog is the size of a backlog, in bytes, at which the connection's reader waits. Each
	// frame counts frameOverhead in addition to its body.
	maxBacklog    = 64 << 20
	frameOverhead = 80
	// backlogReportInterval is the time between two progress reports of a backlog. It is well below
	// the agent's timeouts for a silent member, a full window and a relay's barrier.
	backlogReportInterval = 500 * time.Millisecond
)

// backlog keeps a connection alive while its requests wait, either because the tier validates one
// of its transactions, or for a [pause].
//
// The order in which frames are handled is the order of each session, so one goroutine at a time
// handles them, and waits for Submit. That handler is normally the connection's reader. However,
// Submit can validate for seconds, and the heartbeats of all the agent's sessions arrive on the same
// connection. For such a transaction, the reader therefore starts a worker, which becomes the
// handler. It does the same for a frame that arrives during a pause. The reader then handles only
// pings, heartbeats, clock requests and cancellations, and copies all other frames to the backlog.
// Once the worker has emptied it, the reader is the handler again.
//
// The agent's requests for receipts wait in the backlog too. Its window therefore closes, and it
// keeps further requests in its own queue, where heartbeats overtake them. The window rarely admits
// enough to fill the backlog, which stops the reader.
type backlog struct {
	link  *protocol.Link
	limit int // maxBacklog, or less in tests
	// handle handles a frame that has waited for the given time. An error closes the connection.
	handle func(f protocol.Frame, waited time.Duration) error
	// flush starts the work that handle has batched.
	flush func()
	pause pause

	// active is set while a worker is the handler. Only the reader sets it, and it changes under mu.
	active atomic.Bool
	// throttled counts the incomplete transactions that a rate limit may have queued before their
	// validation. The handling of any frame can run that validation, or wait for it.
	throttled atomic.Int32
	worker    sync.WaitGroup

	mu     sync.Mutex // guards the remaining fields
	frames []queuedFrame
	// canceled holds the numbers of the KindCancel frames in frames. It is allocated on first use.
	canceled  map[uint64]struct{}
	finishing bool          // the reader has read the last frame
	size      int           // of frames, in bytes
	freed     chan struct{} // closed when the backlog is no longer full; nil unless the reader waits
	report    *time.Timer   // calls reportProgress; nil before the first worker
}

type queuedFrame struct {
	protocol.Frame
	arrival time.Time
}

// inUse reports whether the reader must pass its frames to add, instead of handling them.
func (b *backlog) inUse() bool { return b.active.Load() || b.throttled.Load() > 0 }

// run calls validate on the worker, which it starts if necessary. Only the handler calls it, as the
// last step for a frame.
func (b *backlog) run(validate func()) {
	if b.active.Load() {
		validate()
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.startWorker(validate)
}

// add queues a copy of f, and then waits while the backlog is full. It fails if the connection
// closes first. Only the reader calls it.
func (b *backlog) add(f protocol.Frame) error {
	f.Body = bytes.Clone(f.Body)
	b.mu.Lock()
	b.frames = append(b.frames, queuedFrame{f, time.Now()})
	b.size += len(f.Body) + frameOverhead
	if f.Kind == protocol.KindCancel {
		if b.canceled == nil {
			b.canceled = make(map[uint64]struct{})
		}
		b.canceled[f.Number] = struct{}{}
	}
	if !b.active.Load() {
		b.startWorker(func() {})
	}
	if b.size < b.limit {
		b.mu.Unlock()
		return nil
	}
	freed := make(chan struct{})
	b.freed = freed
	b.mu.Unlock()
	b.pause.recheck.Set()

	select {
	case <-freed:
		return nil
	case <-b.link.Done():
		return b.link.Err()
	}
}

// finish waits until the queued frames have been handled, regardless of a pause. The reader calls
// it after the last frame.
func (b *backlog) finish() {
	b.mu.Lock()
	b.finishing = true
	b.mu.Unlock()
	b.pause.recheck.Set()
	b.worker.Wait()
}

// readerWaits reports whether the reader is waiting for the worker.
func (b *backlog) readerWaits() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.freed != nil || b.finishing
}

// isCanceled reports whether a KindCancel frame for request n is queued. Only the handler calls it.
func (b *backlog) isCanceled(n uint64) bool {
	if !b.active.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.canceled[n]
	return ok
}

// startWorker starts a worker that calls first, and then handles the frames. Callers hold mu.
func (b *backlog) startWorker(first func()) {
	b.active.Store(true)
	if b.report == nil {
		b.report = time.AfterFunc(backlogReportInterval, b.reportProgress)
	} else {
		b.report.Reset(backlogReportInterval)
	}
	b.worker.Go(func() {
		first()
		for !b.stopIfEmpty() {
			b.drain()
		}
	})
}

// drain handles the queued frames. Once the connection has closed, it discards them, because the
// agent resends them elsewhere.
func (b *backlog) drain() {
	for f, ok := b.next(); ok; f, ok = b.next() {
		if b.pause.applies() {
			b.flush() // the batched requests precede the pause
			b.pause.wait(b.readerWaits)
		}
		if b.link.Err() != nil {
			continue
		}
		if err := b.handle(f.Frame, time.Since(f.arrival)); err != nil {
			b.link.Fail(err)
		}
	}
	b.flush()
}

// next removes and returns the oldest frame, if there is one.
func (b *backlog) next() (f queuedFrame, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.frames) == 0 {
		return f, false
	}
	f, b.frames[0] = b.frames[0], queuedFrame{}
	b.frames = b.frames[1:]
	b.size -= len(f.Body) + frameOverhead
	if f.Kind == protocol.KindCancel {
		delete(b.canceled, f.Number)
	}
	if b.freed != nil && b.size < b.limit {
		close(b.freed)
		b.freed = nil
	}
	return f, true
}

// stopIfEmpty makes the reader the handler again and returns true, unless a frame is queued.
func (b *backlog) stopIfEmpty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.frames) > 0 {
		return false
	}
	b.frames, b.canceled = nil, nil
	b.report.Stop()
	b.active.Store(false)
	return true
}

// reportProgress makes the agent wait for its requests as it does behind a long transfer.
func (b *backlog) reportProgress() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.active.Load() {
		b.link.SendReceipt(0)
		b.report.Reset(backlogReportInterval)
	}
}
