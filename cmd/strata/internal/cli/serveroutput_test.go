package cli

import (
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestServerWaitsOnceForStalledOutputAndKeepsOrder(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r, pipe := io.Pipe()
		w, start := &serverWriter{to: pipe}, time.Now()
		for i := range 4 {
			if _, err := fmt.Fprint(w, i); err != nil {
				t.Errorf("write %d = %v, want no error", i, err)
			}
		}
		if took := time.Since(start); took != serverWriteTimeout {
			t.Errorf("the writes took %v, want %v", took, serverWriteTimeout)
		}
		got := make([]byte, 4)
		if _, err := io.ReadFull(r, got); err != nil || string(got) != "0123" {
			t.Errorf("read = %q, %v, want 0123", got, err)
		}
	})
}

func TestServerIgnoresOnlyClosedPipes(t *testing.T) {
	for cause, wantErr := range map[error]bool{syscall.EPIPE: false, syscall.ENOSPC: true} {
		r, pipe := io.Pipe()
		r.CloseWithError(cause)
		if _, err := fmt.Fprint(&serverWriter{to: pipe}, "ready"); (err != nil) != wantErr {
			t.Errorf("write after %q = %v, want an error: %t", cause, err, wantErr)
		}
	}
}
