package zkcompat

import (
	"runtime"
	"testing"
)

// chargeRecorder records the memory in use at the first write. It then exits the writing goroutine,
// because the test's connection has no output to continue with.
type chargeRecorder struct {
	memory *memory
	used   int
}

func (r *chargeRecorder) Write([]byte) (int, error) {
	r.used = r.memory.used
	runtime.Goexit()
	return 0, nil
}

// The background goroutine can start before the first sender is recycled.
func TestBackgroundWriteChargesItsBufferOnce(t *testing.T) {
	const size = 1 << 20
	srv := &Server{writers: new(writers)}
	srv.memory.limit = 4 * size
	r := &chargeRecorder{memory: &srv.memory}
	q := newSender().(*sender)
	q.conn, q.buf = &conn{srv: srv, stream: &stream{frames: r}}, make([]byte, size)
	q.hold(size)
	q.finishInBackground(q.segments())
	srv.work.Wait()
	if r.used != size {
		t.Errorf("memory in use during the write = %d, want %d", r.used, size)
	}
	q.recycle()
	if srv.memory.used != 0 {
		t.Errorf("memory in use after the write = %d, want 0", srv.memory.used)
	}
}
