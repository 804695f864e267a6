package advice

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/heaptest"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/traffic"
)

func TestStatisticsDoNotKeepLongText(t *testing.T) {
	const requests, textSize, limit = 60, 256 << 10, 6 << 20
	for name, fill := range map[string]func(r *traffic.Request, text string){
		"path":                  func(r *traffic.Request, text string) { r.Path = text },
		"part of a long string": func(r *traffic.Request, text string) { r.Path = text[:10] },
		"identity":              func(r *traffic.Request, text string) { r.Identity = text },
		"tag":                   func(r *traffic.Request, text string) { r.Tag = text },
		"multi": func(r *traffic.Request, text string) {
			r.Multi = &traffic.Multi{Paths: []string{text}}
		},
	} {
		recorder, captured, adviser := book.NewRecorder(), book.New(), New()
		live := Beside(recorder)
		stalled := recorder.Follow(func(*traffic.Request) bool { return true })

		before := heaptest.Live()
		for i := range requests {
			r := traffic.Request{For: 1, Whole: true, At: time.Now(), Op: "exists", Path: "/a"}
			fill(&r, fmt.Sprint("/", i, strings.Repeat("x", textSize)))
			live.Record(&r)
			captured.Add(&r)
			adviser.Add(&r)
		}
		if kept := heaptest.Live() - before; kept > limit {
			t.Errorf("%s: the statistics keep %d bytes, want at most %d", name, kept, limit)
		}
		runtime.KeepAlive([]any{live, captured, adviser})
		stalled.Close()
	}
}
