package panics_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/panics"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

func TestSinkPanicsAreLoggedOncePerSecond(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var log strings.Builder
		broken := struct{ traffic.Sink }{} // every method panics
		sink := panics.GuardSink(broken, slog.New(slog.NewTextHandler(&log, nil)))
		if _, _, wanted := sink.Sample(1); wanted {
			t.Error("Sample() after a panic = true, want false")
		}
		sink.Record(nil)
		sink.RecordEvent(nil)
		<-time.After(time.Second)
		sink.RecordLeft(nil)

		if got := log.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "total=4") {
			t.Errorf("log = %s, want two records that count four panics", got)
		}
	})
}
