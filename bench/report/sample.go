package report

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/load"
)

// These are the systems that a sample can belong to.
const (
	Strata    = "strata" // the working tree
	ZooKeeper = "zookeeper"
	Etcd      = "etcd"
	Baseline  = "baseline" // another commit of Strata
	Machine   = "machine"  // no server: the sample is a floor
)

// Sample is the result of one workload on one system in one round.
type Sample struct {
	Row    string // the name of the workload
	System string
	Round  int
	// Rerun is set if the sample comes from a later run than the one that holds it.
	Rerun Origin `json:",omitzero"`

	Failed  string             `json:",omitempty"` // the error, if the workload failed
	Count   int64              `json:",omitempty"` // successful operations
	Seconds float64            `json:",omitempty"` // the length of the measurement
	Server  float64            `json:",omitempty"` // CPU seconds of all servers
	Client  float64            `json:",omitempty"` // CPU seconds of the driver
	Latency string             `json:",omitempty"` // an encoded load.Latency
	Values  map[string]float64 `json:",omitempty"` // workload-specific metrics
	Errors  map[string]int64   `json:",omitempty"` // failed operations by reason
}

// Run holds the description and the samples of a benchmark run.
type Run struct {
	When    time.Time
	Mode    string // default, full, quick, smoke or compare
	Machine string
	Commit  string
	Build   string   `json:",omitempty"` // of Strata's server; empty means Plain
	Peers   string   // the versions of ZooKeeper and etcd
	Notes   []string `json:",omitempty"` // explanations of skipped workloads
	Took    time.Duration

	Samples []Sample `json:"-"`
}

// Write encodes the run as JSON lines: its description, then one line per sample.
func (r *Run) Write(w io.Writer) error {
	enc := json.NewEncoder(w)
	if err := enc.Encode(r); err != nil {
		return err
	}
	for _, s := range r.Samples {
		if err := enc.Encode(s); err != nil {
			return err
		}
	}
	return nil
}

// UpdatedWith returns a copy of r in which the samples of rerun replace those of the same workloads
// and systems. Each sample keeps the origin of the run that measured it.
func (r *Run) UpdatedWith(rerun *Run) *Run {
	updated := *r
	updated.Samples = slices.DeleteFunc(slices.Clone(r.Samples), func(s Sample) bool {
		return len(rerun.samplesOf(s.Row, s.System)) > 0
	})
	for _, s := range rerun.Samples {
		s.Rerun = rerun.origin()
		updated.Samples = append(updated.Samples, s)
	}
	updated.Notes = slices.Concat(r.Notes, rerun.Notes)
	return &updated
}

// Read decodes the output of Run.Write.
func Read(r io.Reader) (*Run, error) {
	dec, run := json.NewDecoder(r), &Run{}
	if err := dec.Decode(run); err != nil {
		return nil, fmt.Errorf("decode the run description: %w", err)
	}
	for {
		var s Sample
		err := dec.Decode(&s)
		if err == io.EOF {
			return run, nil
		}
		if err != nil {
			return nil, fmt.Errorf("decode sample %d: %w", len(run.Samples)+1, err)
		}
		run.Samples = append(run.Samples, s)
	}
}

// Metric returns the named metric, and false if the sample does not have it. In addition to the
// keys of Values, these names are valid:
//
//	rate              operations per second
//	cpu               microseconds of server CPU time per operation
//	p50 p99 p999 max  latency in seconds
func (s *Sample) Metric(name string) (float64, bool) {
	if s.Failed != "" {
		return 0, false
	}
	if v, ok := s.Values[name]; ok {
		return v, true
	}
	per := func(v, by float64) (float64, bool) { return v / by, by > 0 }
	switch name {
	case "rate":
		return per(float64(s.Count), s.Seconds)
	case "cpu":
		return per(s.Server*1e6, float64(s.Count))
	case "p50":
		return s.quantile(0.5)
	case "p99":
		return s.quantile(0.99)
	case "p999":
		return s.quantile(0.999)
	case "max":
		return s.quantile(1)
	}
	return 0, false
}

func (s *Sample) quantile(q float64) (float64, bool) {
	l, err := load.DecodeLatency(s.Latency)
	if s.Latency == "" || err != nil || l.Count() == 0 {
		return 0, false
	}
	return l.At(q).Seconds(), true
}

// spread is the median and the range of a set of values.
type spread struct{ Median, Min, Max float64 }

// summarize returns the spread of values, and false if there are none.
func summarize(values []float64) (spread, bool) {
	n := len(values)
	if n == 0 {
		return spread{}, false
	}
	values = slices.Sorted(slices.Values(values))
	return spread{(values[(n-1)/2] + values[n/2]) / 2, values[0], values[n-1]}, true
}

// samplesOf returns the samples of a workload on a system, including failed ones.
func (r *Run) samplesOf(workload, system string) (samples []Sample) {
	for _, s := range r.Samples {
		if s.Row == workload && s.System == system {
			samples = append(samples, s)
		}
	}
	return samples
}

// byRound returns the value of a metric in each round. If a round has several samples, their median
// is its value.
func (r *Run) byRound(workload, system, metric string) map[int]float64 {
	rounds := make(map[int][]float64)
	for _, s := range r.samplesOf(workload, system) {
		if v, ok := s.Metric(metric); ok {
			rounds[s.Round] = append(rounds[s.Round], v)
		}
	}
	medians := make(map[int]float64, len(rounds))
	for round, values := range rounds {
		s, _ := summarize(values) // values is not empty
		medians[round] = s.Median
	}
	return medians
}

// median returns the median of a metric over all rounds, and false if no round has it.
func (r *Run) median(workload, system, metric string) (float64, bool) {
	s, ok := summarize(slices.Collect(maps.Values(r.byRound(workload, system, metric))))
	return s.Median, ok
}

// ratios returns a divided by b for each round in which both are positive.
func ratios(a, b map[int]float64) (all []float64) {
	for _, round := range slices.Sorted(maps.Keys(a)) {
		if a[round] > 0 && b[round] > 0 {
			all = append(all, a[round]/b[round])
		}
	}
	return all
}
