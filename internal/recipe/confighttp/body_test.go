package confighttp

import (
	"context"
	"io"
	"testing"
)

func TestBodyIsEncodedOnceUnlessStreamingNeedsLessMemory(t *testing.T) {
	for _, c := range []struct {
		size     int64
		requests int
		want     bool
	}{{1, 1, false}, {4 << 20, 2, true}, {5 << 20, 9, false}, {5 << 20, 10, true}} {
		var encoded bool
		b := body{size: c.size, write: func(context.Context, io.Writer) error {
			encoded = true
			return nil
		}}
		if _, err := b.sharedBy(t.Context(), "/a", c.requests); err != nil || encoded != c.want {
			t.Errorf("%d bytes for %d requests: encoded = %v, %v, want %v", c.size, c.requests, encoded, err, c.want)
		}
	}
}
