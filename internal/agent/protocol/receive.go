package protocol

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"
)

const (
	// prefixSize is the size of everything that precedes a frame's body.
	prefixSize = 4 + HeaderSize
	// longBody is the size from which the arrival of a body counts as a transfer.
	longBody = 1 << 10
	// progressInterval is the minimum time between two receipts for one incomplete frame.
	progressInterval = 100 * time.Millisecond
	// receiptSize is the size of the body of a KindReceipt frame.
	receiptSize = 8
	// bodyStep is the most memory that a frame gets before its data has arrived.
	bodyStep = 1 << 20
)

// Read returns the next frame. It assembles parts and handles receipts itself. It returns ErrFrame
// if the peer violates the framing.
func (l *Link) Read() (Frame, error) {
	for {
		f, size, err := l.readPrefix()
		if err != nil {
			return Frame{}, err
		}
		l.arrivals.Add(1)
		complete := false
		switch f.Kind {
		case KindPart:
			f, complete, err = l.readPart(size)
		case KindConfirm:
			complete, err = l.ReturnConfirms, l.handleConfirm(f.Number, size)
		case KindReceipt:
			err = l.handleReceipt(f.Number, size)
		default:
			complete, err = true, l.readBody(&f, size)
		}
		if complete || err != nil {
			return f, err
		}
	}
}

// BeforeWait makes Read call f whenever it has used up the data that it has received, and may block
// for more. Only the reading goroutine may call it.
func (l *Link) BeforeWait(f func()) { l.in.beforeWait = f }

// readPrefix returns the next frame without its body, and the size of that body.
func (l *Link) readPrefix() (f Frame, size int, err error) {
	head, err := l.in.next(prefixSize)
	if err != nil {
		return Frame{}, 0, err
	}
	n := binary.BigEndian.Uint32(head)
	if n < HeaderSize || n > MaxFrame {
		return Frame{}, 0, fmt.Errorf("%w: invalid length %d", ErrFrame, n)
	}
	f = Frame{Kind: Kind(head[4]), Number: binary.BigEndian.Uint64(head[5:])}
	return f, int(n) - HeaderSize, nil
}

// readBody reads the body of f, which has the given size.
func (l *Link) readBody(f *Frame, size int) (err error) {
	switch {
	case size > l.MaxBody:
		f.Oversize = size
		_, err = io.CopyN(io.Discard, l.bodyReader(size), int64(size))
	case size > len(l.in.left):
		f.Body, err = appendFrom(l.bodyReader(size), nil, size, size)
	default:
		f.Body, err = l.in.next(size)
		if !l.Borrow {
			f.Body = bytes.Clone(f.Body)
		}
	}
	return err
}

// assembly is a frame that is arriving in parts.
type assembly struct {
	frame   Frame
	missing int // the bytes of the body that have not arrived; 0 if there is no such frame
}

// readPart reads the body of a KindPart frame, and returns the frame that it completes, if any.
func (l *Link) readPart(size int) (f Frame, complete bool, err error) {
	a := &l.assembly
	l.progress.Add(1)
	if a.missing == 0 {
		if size < prefixSize {
			return f, false, fmt.Errorf("%w: a first part of only %d bytes", ErrFrame, size)
		}
		size -= prefixSize
		if a.frame, a.missing, err = l.readPrefix(); err != nil {
			return f, false, err
		}
		if a.missing > l.MaxBody {
			a.frame.Oversize = a.missing
		}
	}
	switch {
	case size > a.missing:
		err = fmt.Errorf("%w: a part of %d bytes, but its frame lacks only %d",
			ErrFrame, size, a.missing)
	case a.frame.Oversize > 0:
		_, err = io.CopyN(io.Discard, l.bodyReader(size), int64(size))
	default:
		a.frame.Body, err = appendFrom(l.bodyReader(size), a.frame.Body, size, a.missing)
	}
	if err != nil {
		return f, false, err
	}
	a.missing -= size
	if a.missing > 0 {
		return f, false, nil
	}
	f, a.frame = a.frame, Frame{}
	return f, true, nil
}

// handleConfirm handles a KindConfirm frame whose body has the given size.
func (l *Link) handleConfirm(number uint64, size int) error {
	if size != 0 {
		return fmt.Errorf("%w: a request for a receipt has a body of %d bytes", ErrFrame, size)
	}
	l.progress.Add(1)
	if !l.ReturnConfirms {
		l.SendReceipt(number)
	}
	return nil
}

// SendReceipt queues a KindReceipt frame.
func (l *Link) SendReceipt(number uint64) {
	body := binary.BigEndian.AppendUint64(nil, uint64(time.Since(l.opened)))
	l.Send(Message{Kind: KindReceipt, Number: number, Urgent: true, Encoded: body, Size: 100})
}

// handleReceipt reads the body of a KindReceipt frame, and wakes the writer.
func (l *Link) handleReceipt(number uint64, size int) error {
	if size != receiptSize {
		return fmt.Errorf("%w: a receipt has a body of %d bytes", ErrFrame, size)
	}
	body, err := l.in.next(size)
	if err != nil {
		return err
	}
	l.progress.Add(1)
	defer l.wake.Set()
	return l.window.recordReceipt(number, time.Duration(binary.BigEndian.Uint64(body)), time.Now())
}

// bodyReader returns the reader for a body of the given size.
func (l *Link) bodyReader(size int) io.Reader {
	if size < longBody {
		return l.in
	}
	return &progressReader{link: l, reported: time.Now()}
}

// progressReader reads a long body, and records each arrival of its bytes.
type progressReader struct {
	link     *Link
	reported time.Time // when the body began, or the latest receipt was sent
}

func (r *progressReader) Read(b []byte) (int, error) {
	l := r.link
	n, err := l.in.Read(b)
	if n == 0 {
		return n, err
	}
	l.arrivals.Add(1)
	l.progress.Add(1)
	if l.ReportProgress && time.Since(r.reported) >= progressInterval {
		r.reported = time.Now()
		l.SendReceipt(0)
	}
	return n, err
}

// appendFrom appends n bytes from r to b, which lacks the given number of bytes in all. It
// allocates in proportion to the data received, not to the claimed length.
func appendFrom(r io.Reader, b []byte, n, missing int) ([]byte, error) {
	for n > 0 {
		switch {
		case b == nil:
			b = make([]byte, 0, min(missing, bodyStep))
		case len(b) == cap(b):
			b = slices.Grow(b, min(missing, len(b)))
		}
		m, err := io.ReadFull(r, b[len(b):min(cap(b), len(b)+n)])
		if err != nil {
			return nil, err
		}
		b, n, missing = b[:len(b)+m], n-m, missing-m
	}
	return b, nil
}
