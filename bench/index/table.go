package index

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// row is one measurement, of which less is better. It summarizes the values of all rounds.
type row struct {
	name     string
	quantile float64
	values   func(*sample) []float64
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

func delays(x *sample) (all []float64) {
	for _, d := range x.Delays {
		all = append(all, milliseconds(d))
	}
	return all
}

// pauses returns a function that lists the pauses after crashes of the leader, or of followers.
func pauses(ofLeader bool) func(*sample) []float64 {
	return func(x *sample) (all []float64) {
		for i, c := range x.Crashes {
			if x.wasLeader[i] == ofLeader {
				all = append(all, milliseconds(c.Pause))
			}
		}
		return all
	}
}

// rows lists the measurements. Most crashes of a follower do not involve the watcher, so the rows
// that describe a failover take the maximum.
func rows(keys int) []row {
	return []row{
		{fmt.Sprintf("initial load of %d keys, ms", keys), 0.5,
			func(x *sample) []float64 { return []float64{milliseconds(x.Load)} }},
		{"traffic of the initial load, kB", 0.5,
			func(x *sample) []float64 { return []float64{float64(x.LoadBytes) / 1000} }},
		{"delay of a change, median, ms", 0.5, delays},
		{"delay of a change, p99, ms", 0.99, delays},
		{"pause after a follower's crash, maximum, ms", 1, pauses(false)},
		{"pause after the leader's crash, median, ms", 0.5, pauses(true)},
		{"pause after the leader's crash, maximum, ms", 1, pauses(true)},
		{"traffic after a crash, maximum, kB", 1, func(x *sample) (all []float64) {
			for _, c := range x.Crashes {
				all = append(all, float64(c.Bytes)/1000)
			}
			return all
		}},
	}
}

// writeTable writes one column for each system, and marks the results that the last one beats.
func writeTable(w io.Writer, systems []system, samples [][]sample, keys int) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, s := range systems {
		fmt.Fprint(t, "\t", s.name)
	}
	for _, r := range rows(keys) {
		fmt.Fprint(t, "\n", r.name)
		peer, compared := r.summarize(samples[len(samples)-1])
		for _, rounds := range samples {
			switch x, ok := r.summarize(rounds); {
			case !ok:
				fmt.Fprint(t, "\tnone")
			case compared && x > peer:
				fmt.Fprintf(t, "\t%.1f *", x)
			default:
				fmt.Fprintf(t, "\t%.1f", x)
			}
		}
	}
	fmt.Fprintf(t, "\n* %s is better\n", systems[len(systems)-1].name)
	return t.Flush()
}

// summarize returns the row's result for one system. ok is false if there are no values.
func (r *row) summarize(rounds []sample) (x float64, ok bool) {
	var all []float64
	for i := range rounds {
		all = append(all, r.values(&rounds[i])...)
	}
	if len(all) == 0 {
		return 0, false
	}
	slices.Sort(all)
	return all[min(len(all)-1, int(r.quantile*float64(len(all))))], true
}
