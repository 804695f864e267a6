package book

import (
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// recordRead offers one read of path to the recorder, which may sample it.
func recordRead(r *Recorder, path string) {
	if n, _, wanted := r.Sample(0); wanted {
		x := request("getData", path, "10.0.0.1", time.Millisecond)
		x.At, x.For = time.Now(), n
		r.Record(x)
	}
}

func TestReportCoversRequestedWindowUpToOneHour(t *testing.T) {
	faketime.TestWithin(t, 24*time.Hour, func(t *testing.T) {
		r := NewRecorder()
		for minute := range 90 {
			for range 10 {
				recordRead(r, "/a")
				time.Sleep(6 * time.Second)
			}
			if minute == 59 {
				recordRead(r, "/old")
			}
		}
		for _, x := range []struct {
			last   time.Duration
			lo, hi int64
		}{{10 * time.Second, 1, 4}, {time.Minute, 10, 12}, {20 * time.Minute, 200, 310},
			{time.Hour, 600, 710}} {
			if n := r.Report(x.last, 1).Total.Requests; n < x.lo || n > x.hi {
				t.Errorf("%d requests in %v, want %d to %d", n, x.last, x.lo, x.hi)
			}
		}
		time.Sleep(30 * time.Minute)
		if n := r.Report(time.Minute, 1).Total.Requests; n != 0 {
			t.Errorf("requests in an idle minute = %d, want 0", n)
		}
		if n := r.Report(time.Hour, 1).Total.Requests; n < 300 || n > 410 {
			t.Errorf("%d requests in the last hour, want about 300", n)
		}
		time.Sleep(2 * time.Hour)
		if n := r.Report(time.Hour, 1).Total.Requests; n != 0 {
			t.Errorf("requests in an idle hour = %d, want 0", n)
		}
	})
}

func TestReportDurationApproximatesRequestedWindow(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := NewRecorder()
		for i := range 9000 {
			recordRead(r, "/a")
			time.Sleep(100 * time.Millisecond)
			if i%7 > 0 {
				continue
			}
			for last, slack := range map[time.Duration]time.Duration{
				2 * time.Second: 2 * time.Second, 10 * time.Second: 2 * time.Second,
				time.Minute: 10 * time.Second, 10 * time.Minute: 2 * time.Minute,
			} {
				took := time.Duration(r.Report(last, 1).Seconds() * float64(time.Second))
				if i >= 7200 && took < last-100*time.Millisecond || took > last+slack {
					t.Fatalf("report duration = %v, want about %v", took, last)
				}
			}
		}
	})
}

// Under load the recorder samples few requests and still estimates the totals. When the load ends,
// it records every request again.
func TestSamplingEstimatesTotalsUnderLoad(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := NewRecorder()
		const rate, seconds = 200_000, 20
		added := 0
		for range seconds * 1000 {
			for range rate / 1000 {
				if n, _, _ := r.Sample(0); n > 0 {
					added++
					r.Record(&traffic.Request{For: n, Op: "getData", Path: "/hot", At: time.Now()})
				}
			}
			time.Sleep(time.Millisecond)
		}
		if added > 2000*(seconds+2) {
			t.Errorf("sampled requests = %d, want at most about 2000 per second", added)
		}
		if n := r.Report(time.Minute, 1).Paths[0].Requests; n < rate*seconds*9/10 ||
			n > rate*seconds*11/10 {
			t.Errorf("%d requests, want about %d", n, rate*seconds)
		}
		time.Sleep(time.Minute)
		for range 300 { // at the previous sampling rate, none of these may be sampled
			recordRead(r, "/quiet")
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(2 * time.Minute)
		for range 10 {
			recordRead(r, "/quiet")
		}
		if n := r.Report(10*time.Second, 1).Total.Requests; n != 10 {
			t.Errorf("%d requests, want 10", n)
		}
	})
}

// While sampling, the recorder selects each connection in turn for full recording.
func TestFullRecordingRotatesAcrossConnections(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := NewRecorder()
		const connections = 512
		var whole [connections]int
		for range 1700 { // tenths of a second
			for c := range connections {
				for range 2 { // 10,000 a second
					n, all, _ := r.Sample(uint32(c))
					if all {
						whole[c]++
					}
					if n > 0 {
						r.Record(&traffic.Request{For: n, At: time.Now()})
					}
				}
			}
			time.Sleep(100 * time.Millisecond)
		}
		sum, total := 0, 1700*2*connections
		for c, n := range whole {
			if sum += n; n < 100 {
				t.Errorf("connection %d had %d fully recorded requests, want at least 100", c, n)
			}
		}
		if sum > total/8 {
			t.Errorf("%d of %d requests were fully recorded, want at most an eighth", sum, total)
		}
		busy := 0 // the selected connection sends more than all the others
		for range 10 * maxFullRecords {
			if _, all, _ := r.Sample(r.turn.Load()); all {
				busy++
			}
		}
		if busy > maxFullRecords {
			t.Errorf("%d requests of one connection were fully recorded, want at most %d", busy,
				maxFullRecords)
		}
	})
}

func TestFollowStreamsAllMatchingRequestsDespiteSampling(t *testing.T) {
	r := NewRecorder()
	for r.pace.Every() == 1 { // until sampling begins
		recordRead(r, "/busy")
	}
	f := r.Follow(func(x *traffic.Request) bool { return x.Path == "/mine" })
	var work sync.WaitGroup
	for _, path := range []string{"/mine", "/other", "/mine"} {
		work.Go(func() {
			for range 1000 {
				recordRead(r, path)
			}
		})
	}
	work.Wait()
	if n := len(f.C); n != 2000 {
		t.Errorf("%d requests, want 2000", n)
	}
	for range 3000 {
		recordRead(r, "/mine")
	}
	if n := f.Dropped(); n != 2000+3000-int64(cap(f.c)) {
		t.Errorf("Dropped() = %d, want all that exceed the buffer of %d", n, cap(f.c))
	}
	f.Close()
	f.Close()
	if n := r.followers.Load(); n != 0 {
		t.Errorf("followers after Close = %d, want 0", n)
	}
}

// The other paths have filled the tables of the longer intervals before the burst begins.
func TestReportKeepsBusiestPathAsItsIntervalAges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const quietPaths, burst = 300, 500
		r := NewRecorder()
		for i := range quietPaths {
			recordRead(r, "/quiet/"+strconv.Itoa(i))
		}
		time.Sleep(2 * time.Second)
		for range burst {
			recordRead(r, "/busy")
		}

		start := time.Now()
		for _, age := range []time.Duration{11 * time.Second, 20 * time.Second, 20 * time.Minute} {
			time.Sleep(age - time.Since(start))
			if top := r.Report(time.Hour, 1).Paths[0]; top.Name != "/busy" || top.Requests != burst {
				t.Errorf("busiest path after %v = %s with %d requests, want /busy with %d",
					age, top.Name, top.Requests, burst)
			}
		}
	})
}
