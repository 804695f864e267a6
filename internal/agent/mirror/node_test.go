package mirror

import (
	"fmt"
	"slices"
	"testing"
)

func TestUnreadListForgetsRemovedChildren(t *testing.T) {
	const live, total = 10, 5000
	name := func(i int) string { return fmt.Sprintf("instance-%05d", i) }
	var l list
	for i := range total {
		l.recordChild(name(i), true)
		if i >= live {
			l.recordChild(name(i-live), false)
		}
		if held := len(l.names) + len(l.pending); held > 10*live {
			t.Fatalf("the list holds %d names for %d children, want at most %d", held, l.count, 10*live)
		}
	}
	var want []string
	for i := total - live; i < total; i++ {
		want = append(want, name(i))
	}
	if got := l.sorted(); !slices.Equal(got, want) {
		t.Errorf("sorted() = %v, want %v", got, want)
	}
}
