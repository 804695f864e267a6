package logqueue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// output is a log destination that can be stalled, slow or broken.
type output struct {
	resume chan struct{}
	delay  time.Duration

	mu   sync.Mutex
	err  error
	text strings.Builder
}

func stalledOutput() *output { return &output{resume: make(chan struct{})} }

func (o *output) Write(b []byte) (int, error) {
	if o.resume != nil {
		<-o.resume
	}
	time.Sleep(o.delay)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	return o.text.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

func textLogger(w io.Writer) *slog.Logger { return slog.New(slog.NewTextHandler(w, nil)) }

type counterValuer struct{ n *int }

func (v counterValuer) LogValue() slog.Value { return slog.IntValue(*v.n) }

type mutableError struct{ text string }

func (e *mutableError) Error() string { return e.text }

func TestQueuedRecordsEqualSynchronousOnes(t *testing.T) {
	for name, newHandler := range map[string]func(io.Writer) slog.Handler{
		"text": func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) },
		"json": func(w io.Writer) slog.Handler { return slog.NewJSONHandler(w, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				var want strings.Builder
				out := stalledOutput()
				l := Open(slog.New(newHandler(out)))
				both := slog.New(slog.NewMultiHandler(newHandler(&want), l.Logger.Handler()))
				n, names, byName := 0, []string{"a"}, map[string]int{"<a>": 0}
				err, point := &mutableError{"first"}, &struct{ X, Y int }{}
				for range 3 {
					both.With("with", names).WithGroup("g").Info("event", "n", counterValuer{&n},
						"names", names, "map", byName, "err", err, "point", point, "level", slog.LevelWarn,
						"addr", netip.MustParseAddr("10.0.0.1"), "nil", (*mutableError)(nil),
						"bytes", []byte("x"), slog.Group("inner", "names", names), "none", nil)
					n++
					names[0], byName["<a>"], err.text, point.X = fmt.Sprint("name", n), n, "later", n
					time.Sleep(time.Minute)
				}
				close(out.resume)
				l.Close(t.Context())
				if out.String() != want.String() {
					t.Errorf("the queued log is\n%s\nwant\n%s", out, &want)
				}
			})
		})
	}
}

func TestFloodIsCountedAndDisplacesNoOtherShare(t *testing.T) {
	messages := map[Share]string{
		Diagnostics: lostLinesMessage, ClientAudit: lostAuditMessage, AdminAudit: lostAuditMessage,
	}
	for flooded, message := range messages {
		out := stalledOutput()
		l := Open(textLogger(out))
		const lineBytes = 256 << 10
		const lines = shareBytes/lineBytes + 10
		text := strings.Repeat("a", lineBytes)
		for range lines {
			l.Logger.InfoContext(WithShare(t.Context(), flooded), "flood", "text", text)
		}
		for s := range shares {
			if s != flooded {
				l.Logger.InfoContext(WithShare(t.Context(), s), "other")
			}
		}
		dropped := int(l.Dropped(nil))
		close(out.resume)
		l.Close(t.Context())

		got := out.String()
		if n := strings.Count(got, "msg=other"); n != int(shares)-1 {
			t.Errorf("share %d: %d records of other shares were written, want all", flooded, n)
		}
		if written := strings.Count(got, "msg=flood"); dropped == 0 || written+dropped != lines {
			t.Errorf("share %d: %d records were written and %d dropped, want some drops and a total of %d",
				flooded, written, dropped, lines)
		}
		reports := regexp.MustCompile(message+`" dropped=(\d+)`).FindAllStringSubmatch(got, -1)
		reported := 0
		for _, report := range reports {
			n, _ := strconv.Atoi(report[1])
			reported += n
		}
		// If the queue's goroutine starts during the drops, it reports the earlier ones first.
		if len(reports) > 2 || reported != dropped {
			t.Errorf("share %d: reports = %q, want one or two with a total of %d", flooded, reports, dropped)
		}
		if l.queue.bytes != (counts{}) {
			t.Errorf("share %d: the empty queue has %v bytes, want 0", flooded, l.queue.bytes)
		}
	}
}

func TestFailedWritesAreReportedWhenOutputRecovers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out := &output{err: errors.New("no space left on device")}
		l := Open(textLogger(out))
		for range 3 {
			l.Logger.Info("lost")
			synctest.Wait() // returns only if the queue does not keep retrying
		}
		out.err = nil
		l.Logger.Info("written")
		l.Close(t.Context())
		if got := out.String(); !strings.Contains(got, "dropped=3") {
			t.Errorf("log = %q, want a report of 3 dropped lines", got)
		}
	})
}

func TestCloseWaitsForBoundedTime(t *testing.T) {
	for name, c := range map[string]struct {
		delay, timeout, want time.Duration
		maxLines             int
	}{
		"fast output":   {10 * time.Millisecond, time.Hour, time.Second, 100},
		"slow output":   {700 * time.Millisecond, time.Hour, flushTimeout, 8},
		"stalled":       {time.Minute, time.Hour, stallTimeout, 1},
		"short context": {time.Minute, time.Second, time.Second, 1},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				out := &output{delay: c.delay}
				l := Open(textLogger(out))
				for range 100 {
					l.Logger.Info("before")
				}
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				start := time.Now()
				l.Close(ctx)
				if took := time.Since(start); took != c.want {
					t.Errorf("Close took %v, want %v", took, c.want)
				}
				l.Logger.Info("after")
				time.Sleep(10 * time.Minute)
				if lines := strings.Count(out.String(), "\n"); lines != c.maxLines {
					t.Errorf("%d lines were written, want %d", lines, c.maxLines)
				}
			})
		})
	}
}

func TestNestedLogsShareOneQueue(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out := stalledOutput()
		outer := Open(textLogger(out))
		outer.Wrap(func(l *slog.Logger) *slog.Logger {
			return slog.New(slog.NewMultiHandler(l.Handler()))
		})
		first, second := Open(outer.Logger.With("a", 1)), Open(outer.Logger)
		first.Logger.Info("one")
		second.Logger.Info("two")
		start := time.Now()
		first.Close(t.Context())
		second.Close(t.Context())
		if took := time.Since(start); took != stallTimeout {
			t.Errorf("closing both took %v, want %v", took, stallTimeout)
		}
		first.Logger.Info("closed")
		outer.Logger.Info("three")
		close(out.resume)
		synctest.Wait()
		got := regexp.MustCompile(`msg=\w+`).FindAllString(out.String(), -1)
		if want := "[msg=one msg=two msg=three]"; fmt.Sprint(got) != want {
			t.Errorf("messages = %v, want %v", got, want)
		}
	})
}

// syncTracer exports each span when it ends.
type syncTracer struct{ out io.Writer }

func (s syncTracer) Begin(_ context.Context, step *traffic.Step) (string, func(time.Time, error)) {
	return step.Name, func(at time.Time, _ error) { fmt.Fprintln(s.out, step.Name, at.Sub(step.Begin)) }
}

func TestEndingSpanDoesNotWaitForExporter(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out := stalledOutput()
		var tracer traffic.Tracer = syncTracer{out}
		queued := OpenTracer(&tracer, slog.New(slog.DiscardHandler))
		for _, name := range []string{"a", "b"} {
			_, end := tracer.Begin(t.Context(), &traffic.Step{Name: name, Begin: time.Now()})
			time.Sleep(time.Second)
			end(time.Now(), nil)
		}
		close(out.resume)
		queued.Close(t.Context())
		if got, want := out.String(), "a 1s\nb 1s\n"; got != want {
			t.Errorf("spans = %q, want %q", got, want)
		}
	})
}
