package logqueue

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// numbers is a Batch whose records contain their indexes.
type numbers struct{ records, size int }

func (n numbers) Len() int                       { return n.records }
func (n numbers) Size() int                      { return n.size }
func (n numbers) AddAttrs(r *slog.Record, i int) { r.Add("i", i) }

func writeNumbers(t *testing.T, logger *slog.Logger, level slog.Level, n numbers) {
	header := slog.NewRecord(time.Now(), level, "number", 0)
	WriteBatch(WithShare(t.Context(), AdminAudit), logger, header, n)
}

func TestBatchIsWrittenLikeItsRecords(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		log := func(logger *slog.Logger) {
			logger = logger.With("a", 1).WithGroup("g")
			logger.Info("before")
			writeNumbers(t, logger, slog.LevelWarn, numbers{records: 2})
			writeNumbers(t, logger, slog.LevelDebug, numbers{records: 2})
			logger.Info("after")
		}
		var want string
		for _, line := range []string{
			"INFO msg=before a=1", "WARN msg=number a=1 g.i=0", "WARN msg=number a=1 g.i=1",
			"INFO msg=after a=1",
		} {
			want += fmt.Sprintf("time=%s level=%s\n", time.Now().Format("2006-01-02T15:04:05.000Z07:00"), line)
		}
		direct, queued := new(output), stalledOutput()
		log(textLogger(direct))
		outer := Open(textLogger(queued))
		outer.Wrap(func(l *slog.Logger) *slog.Logger {
			return slog.New(slog.NewMultiHandler(l.Handler()))
		})
		log(Open(outer.Logger).Logger)
		time.Sleep(time.Minute)
		close(queued.resume)
		outer.Close(t.Context())
		for name, out := range map[string]*output{"direct": direct, "queued": queued} {
			if out.String() != want {
				t.Errorf("the %s log is\n%s\nwant\n%s", name, out, want)
			}
		}
	})
}

func TestLossOfBatchIsCountedInRecords(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out := stalledOutput()
		out.err = errors.New("no space left on device")
		l := Open(textLogger(out))
		writeNumbers(t, l.Logger, slog.LevelInfo, numbers{records: 3, size: shareBytes})
		writeNumbers(t, l.Logger, slog.LevelInfo, numbers{records: 40})
		if got := l.Dropped(nil); got != 40 {
			t.Errorf("Dropped() with a full queue = %d, want 40", got)
		}
		close(out.resume)
		synctest.Wait()
		if got := l.Dropped(nil); got != 43 {
			t.Errorf("Dropped() after failed writes = %d, want 43", got)
		}
		out.err = nil
		writeNumbers(t, l.Logger, slog.LevelInfo, numbers{records: 2})
		l.Close(t.Context())
		if got := strings.Count(out.String(), "msg=number"); got != 2 {
			t.Errorf("%d records were written after the recovery, want 2", got)
		}
		if l.queue.pending != 0 {
			t.Errorf("the empty queue has %d pending records, want 0", l.queue.pending)
		}
		if got, want := out.String(), "dropped=43 of_administrators=43"; !strings.Contains(got, want) {
			t.Errorf("log = %q, want %q in it", got, want)
		}
	})
}

func TestCloseTreatsEachRecordOfBatchAsProgress(t *testing.T) {
	for name, c := range map[string]struct {
		delay time.Duration
		lines int
	}{
		"longer than stallTimeout": {40 * time.Millisecond, 100},
		"longer than flushTimeout": {700 * time.Millisecond, 8},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				out := &output{delay: c.delay}
				l := Open(textLogger(out))
				writeNumbers(t, l.Logger, slog.LevelInfo, numbers{records: 100})
				l.Close(t.Context())
				time.Sleep(10 * time.Minute)
				if lines := strings.Count(out.String(), "\n"); lines != c.lines {
					t.Errorf("%d lines were written, want %d", lines, c.lines)
				}
			})
		})
	}
}
