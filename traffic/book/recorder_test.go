package book

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/traffic"
)

// ask is a request that was answered at once.
func ask(r *Recorder, path string) {
	if n, _, wanted := r.Sample(0); wanted {
		x := request("getData", path, "10.0.0.1", time.Millisecond)
		x.At, x.For = time.Now(), n
		r.Record(x)
	}
}

// TestTime: a report has what was asked in its time, an hour at most.
func TestTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRecorder()
		for minute := range 90 {
			for range 10 {
				ask(r, "/a")
				time.Sleep(6 * time.Second)
			}
			if minute == 59 {
				ask(r, "/old")
			}
		}
		for _, x := range []struct {
			last        time.Duration
			least, most int64
		}{{10 * time.Second, 1, 4}, {time.Minute, 10, 12}, {20 * time.Minute, 200, 310},
			{time.Hour, 600, 710}} {
			if n := r.Report(x.last, 1).Total.Requests; n < x.least || n > x.most {
				t.Errorf("%d requests in %v, want %d to %d", n, x.last, x.least, x.most)
			}
		}
		time.Sleep(30 * time.Minute)
		if n := r.Report(time.Minute, 1).Total.Requests; n != 0 {
			t.Errorf("%d requests in the last minute, and there was none", n)
		}
		if n := r.Report(time.Hour, 1).Total.Requests; n < 300 || n > 410 {
			t.Errorf("%d requests in the last hour, want about 300", n)
		}
		time.Sleep(2 * time.Hour)
		if n := r.Report(time.Hour, 1).Total.Requests; n != 0 {
			t.Errorf("%d requests in the last hour, and there was none", n)
		}
	})
}

// TestLatest: a report is about as long as it was asked for, at any time.
func TestLatest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRecorder()
		for i := range 9000 {
			ask(r, "/a")
			time.Sleep(100 * time.Millisecond)
			if i%7 > 0 {
				continue
			}
			for last, more := range map[time.Duration]time.Duration{
				2 * time.Second: 2 * time.Second, 10 * time.Second: 2 * time.Second,
				time.Minute: 10 * time.Second, 10 * time.Minute: 2 * time.Minute,
			} {
				took := time.Duration(r.Report(last, 1).Seconds() * float64(time.Second))
				if i >= 7200 && took < last-100*time.Millisecond || took > last+more {
					t.Fatalf("it is %v long, want %v", took, last)
				}
			}
		}
	})
}

// TestSampling: of many requests few are added up, and the sums are about right. Afterwards all
// are.
func TestSampling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
			t.Errorf("%d requests were added up", added)
		}
		if n := r.Report(time.Minute, 1).Paths[0].Requests; n < rate*seconds*9/10 || n > rate*seconds*11/10 {
			t.Errorf("%d requests, want about %d", n, rate*seconds)
		}
		time.Sleep(time.Minute)
		for range 300 { // among which perhaps none is chosen at the former pace
			ask(r, "/quiet")
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(2 * time.Minute)
		for range 10 {
			ask(r, "/quiet")
		}
		if n := r.Report(10*time.Second, 1).Total.Requests; n != 10 {
			t.Errorf("%d requests, want 10", n)
		}
	})
}

// TestWhole: where few are added up, each connection has its time in which all are wanted.
func TestWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		sum, most := 0, 1700*2*connections
		for c, n := range whole {
			if sum += n; n < 100 {
				t.Errorf("of connection %d, only %d requests were wanted", c, n)
			}
		}
		if sum > most/8 {
			t.Errorf("%d of %d requests were wanted", sum, most)
		}
		busy := 0 // one connection that has its turn, and asks more than all others
		for range 10 * maxFullRecords {
			if _, all, _ := r.Sample(r.turn.Load()); all {
				busy++
			}
		}
		if busy > maxFullRecords {
			t.Errorf("%d requests of one connection were wanted", busy)
		}
	})
}

// TestFollowers: each gets what it wants of all requests, also while few are added up.
func TestFollowers(t *testing.T) {
	r := NewRecorder()
	for r.pace.Every() == 1 { // until not all are added up
		ask(r, "/busy")
	}
	f := r.Follow(func(x *traffic.Request) bool { return x.Path == "/mine" })
	var work sync.WaitGroup
	for _, path := range []string{"/mine", "/other", "/mine"} {
		work.Go(func() {
			for range 1000 {
				ask(r, path)
			}
		})
	}
	work.Wait()
	if n := len(f.C); n != 2000 {
		t.Errorf("%d requests, want 2000", n)
	}
	for range 3000 {
		ask(r, "/mine")
	}
	if n := f.Dropped(); n != 2000+3000-int64(cap(f.c)) {
		t.Errorf("%d were dropped", n)
	}
	f.Close()
	f.Close()
	if n := r.followers.Load(); n != 0 {
		t.Errorf("%d followers are left", n)
	}
}
