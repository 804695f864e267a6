package zkcompat

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"net"
	"sync"
)

// recordBatchBytes is the amount of encrypted output at which a batch is written to the socket. It
// keeps the buffer of a stalled client below freeBytes, so the buffer needs no memory reservation.
const recordBatchBytes = 32 << 10

// recordWriter writes frames to a TLS connection, and ends a TLS record with each frame.
//
// kazoo reads one frame and then polls its socket. If the same record holds another frame, that one
// has already left the socket, and stays unread in the TLS library until the next ping's response
// arrives. ZooKeeper sends one record per frame, so its clients never had to handle this.
//
// A system call per record would undo the batching of replies, so tlsTransport collects the records
// of each Write. Only the goroutine with the right to send uses a recordWriter.
type recordWriter struct {
	tls       *tls.Conn
	transport *tlsTransport

	// A frame, and even its length prefix, can span several calls of Write.
	prefix    [4]byte
	prefixLen int // the bytes of prefix that have been written
	remaining int // the unwritten bytes of the current frame after its prefix
}

// Write sends the next part of the stream of frames.
func (w *recordWriter) Write(p []byte) (n int, err error) {
	w.transport.beginBatch()
	for n < len(p) && err == nil {
		var written int
		written, err = w.tls.Write(p[n : n+w.advance(p[n:])])
		n += written
	}
	if flushErr := w.transport.endBatch(); err == nil {
		err = flushErr
	}
	return n, err
}

// advance consumes the leading bytes of p that belong to one frame, and returns their number.
func (w *recordWriter) advance(p []byte) (n int) {
	if w.remaining == 0 {
		n = copy(w.prefix[w.prefixLen:], p)
		w.prefixLen += n
		if w.prefixLen < len(w.prefix) {
			return n
		}
		w.prefixLen, w.remaining = 0, int(binary.BigEndian.Uint32(w.prefix[:]))
	}
	body := min(w.remaining, len(p)-n)
	w.remaining -= body
	return n + body
}

// tlsTransport is the connection below the TLS layer. Between beginBatch and endBatch, it combines
// records into few writes. At other times, such as during the handshake, it writes immediately.
type tlsTransport struct {
	net.Conn
	r       *bufio.Reader // reads Conn, and holds the bytes that were peeked before the handshake
	buffers *sync.Pool    // of *[]byte; an idle connection holds no buffer

	// mu orders the sender's records with those that the TLS layer writes on the reader's
	// goroutine: alerts and key updates.
	mu    sync.Mutex
	batch *[]byte // the unsent records, or nil outside a batch; guarded by mu
}

func (t *tlsTransport) Read(p []byte) (int, error) { return t.r.Read(p) }

func (t *tlsTransport) Write(record []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.batch == nil {
		return t.Conn.Write(record)
	}
	*t.batch = append(*t.batch, record...)
	if len(*t.batch) < recordBatchBytes {
		return len(record), nil
	}
	return len(record), t.flushLocked()
}

func (t *tlsTransport) beginBatch() {
	batch, ok := t.buffers.Get().(*[]byte)
	if !ok {
		batch = new([]byte)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.batch = batch
}

// endBatch writes the remaining records of the batch.
func (t *tlsTransport) endBatch() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.flushLocked()
	t.buffers.Put(t.batch)
	t.batch = nil
	return err
}

func (t *tlsTransport) flushLocked() error {
	if len(*t.batch) == 0 {
		return nil
	}
	_, err := t.Conn.Write(*t.batch)
	*t.batch = (*t.batch)[:0]
	return err
}
