package strongops

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/traffic"
)

func all(string) bool { return true }

func TestRecorderGroupsRequestsByPathAndExpiresThem(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := Beside(book.NewRecorder())
		for _, path := range []string{"/a/b/c/1", "/a/b/c/2"} {
			r.Record(&traffic.Request{For: 2, Op: "setData", Path: path, Conditional: true})
			r.Record(&traffic.Request{For: 1, Op: "setData", Path: path})
		}
		uses := r.Report(all).Uses
		if len(uses) != 1 || uses[0].Path != "/a/b/c" || uses[0].Requests != 4 ||
			uses[0].Operation != "conditional setData" {
			t.Errorf("uses = %+v, want 4 conditional setData requests under /a/b/c", uses)
		}
		<-time.After(Window + time.Second)
		if got := r.Report(all); len(got.Uses) > 0 || got.Covers != Window || got.Truncated {
			t.Errorf("report after the window = %+v, want no uses", got)
		}
	})
}

func TestRecorderIsBounded(t *testing.T) {
	r := Beside(book.NewRecorder())
	for i := range 2 * maxUses {
		r.Record(&traffic.Request{Op: "multi", Path: fmt.Sprint("/a/", i)})
	}
	if got := r.Report(all); len(got.Uses) != maxUses/2+1 || got.Truncated {
		t.Errorf("many paths: %d uses, truncated %v; want %d, not truncated", len(got.Uses),
			got.Truncated, maxUses/2+1)
	}
	for i := range maxUses {
		r.Record(&traffic.Request{Op: "multi", Path: "/a", Tag: fmt.Sprint(i)})
	}
	if got := r.Report(all); len(got.Uses) != maxUses || !got.Truncated {
		t.Errorf("many clients: %d uses, truncated %v; want %d, truncated", len(got.Uses),
			got.Truncated, maxUses)
	}
}

func TestRecorderCountsMultiOnceInEachPartOfTree(t *testing.T) {
	r := Beside(book.NewRecorder())
	paths := []string{"/a/b/1", "/jobs/queue/1", "/jobs/queue/2"}
	r.Record(&traffic.Request{For: 1, Op: "multi", Path: paths[0], Multi: &traffic.Multi{Paths: paths}})
	uses := r.Report(func(path string) bool { return path != paths[0] }).Uses
	if len(uses) != 1 || uses[0].Path != "/jobs/queue" || uses[0].Requests != 1 {
		t.Errorf("uses = %+v, want one multi under /jobs/queue", uses)
	}
}
