package protocol

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
)

// randomReader returns its data in reads of random sizes.
type randomReader struct {
	remaining []byte
	r         *rand.Rand
}

func (c *randomReader) Read(b []byte) (int, error) {
	if len(c.remaining) == 0 {
		return 0, io.EOF
	}
	n := copy(b, c.remaining[:1+c.r.IntN(min(len(c.remaining), 1+c.r.IntN(4*busyBuffer)))])
	c.remaining = c.remaining[n:]
	return n, nil
}

func TestReaderPreservesStream(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 1))
		sent := make([]byte, 300_000)
		for i := range sent {
			sent[i] = byte(r.Uint32())
		}
		in, got := newReader(&randomReader{sent, r}, ServerBuffer), []byte(nil)
		for len(got) < len(sent) {
			remaining := len(sent) - len(got)
			head, err := in.next(min(13, remaining))
			if err != nil {
				t.Fatalf("seed %d, after %d bytes: %v", seed, len(got), err)
			}
			got = append(got, head...)
			body := make([]byte, min(r.IntN(1+r.IntN(3*busyBuffer)), len(sent)-len(got)))
			if _, err := io.ReadFull(in, body); err != nil {
				t.Fatalf("seed %d, after %d bytes: %v", seed, len(got), err)
			}
			got = append(got, body...)
		}
		if !bytes.Equal(got, sent) {
			t.Fatalf("seed %d: received bytes differ from the sent bytes", seed)
		}
		if _, err := in.next(1); !errors.Is(err, io.EOF) {
			t.Errorf("seed %d: next() at the end = %v, want EOF", seed, err)
		}
	}
	in := newReader(bytes.NewReader([]byte("half")), ServerBuffer)
	if _, err := in.next(13); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("next() on a partial frame = %v, want ErrUnexpectedEOF", err)
	}
}

// sizeRecorder records the buffer size of the latest Read.
type sizeRecorder struct {
	remaining []byte
	size      int
}

func (a *sizeRecorder) Read(b []byte) (int, error) {
	a.size = len(b)
	if len(a.remaining) == 0 {
		return 0, io.EOF
	}
	n := copy(b, a.remaining)
	a.remaining = a.remaining[n:]
	return n, nil
}

func TestReaderReturnsToIdleBuffer(t *testing.T) {
	from := &sizeRecorder{remaining: make([]byte, busyBuffer+1000)}
	in := newReader(from, ServerBuffer)
	for range (busyBuffer + 1000) / 8 {
		if _, err := in.next(8); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := in.next(8); !errors.Is(err, io.EOF) || from.size != ServerBuffer {
		t.Errorf("idle read used a %d-byte buffer and returned %v, want ServerBuffer and EOF",
			from.size, err)
	}
}
