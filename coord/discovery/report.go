package discovery

import (
	"math"
	"time"
)

const (
	// reportEvery is the minimum time between two writes of an instance's load.
	reportEvery = time.Second
	// reportStep is the smallest change in load that is written.
	reportStep = 0.05
)

// Report publishes the instance's load for callers that use [LeastLoaded], where 0 is idle and 1 is
// full capacity. Negative values count as 0. Report does not block and may be called often: it
// writes at most once a second, and only for changes of at least 0.05. Every write is sent to all
// watchers, so it suits services with up to a few hundred instances.
func (r *Registration) Report(load float64) {
	if math.IsNaN(load) || math.IsInf(load, 0) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.load = max(load, 0)
	if r.closed || r.reporting != nil || math.Abs(r.load-r.is.Load) < reportStep {
		return
	}
	r.reporting = time.AfterFunc(time.Until(r.reported.Add(reportEvery)), r.writeLoad)
}

// writeLoad publishes the most recently reported load.
func (r *Registration) writeLoad() {
	r.updating.Lock()
	defer r.updating.Unlock()
	r.mu.Lock()
	was, load, closed := r.is, r.load, r.closed
	r.reporting, r.reported = nil, time.Now()
	r.mu.Unlock()
	if closed || load == was.Load {
		return
	}
	next := was.clone()
	next.Load = math.Round(load*100) / 100
	_, _ = r.setDesired(&was, &next) // cannot fail: only the load of a valid instance changed
}
