package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// These are the builds of Strata's server.
const (
	Plain         = "plain"
	ProfileGuided = "profile-guided"
)

// Origin identifies the run that measured a sample.
type Origin struct{ Date, Commit, Build string }

// binary describes the server that the run measured.
func (o Origin) binary() string { return fmt.Sprintf("the %s build of commit %s", o.Build, o.Commit) }

func (r *Run) origin() Origin {
	return Origin{r.When.UTC().Format(time.DateOnly), r.Commit, cmp.Or(r.Build, Plain)}
}

// binaryOf describes the server that supplied Strata's result in a row.
func (r *Run) binaryOf(row Row) string {
	origin := r.origin()
	for _, s := range r.samplesOf(row.Workload, Strata) {
		origin = cmp.Or(s.Rerun, origin)
	}
	return origin.binary()
}

// binariesOf returns the distinct results of binaryOf, in the order of the rows.
func (r *Run) binariesOf(rows []Row) (binaries []string) {
	for _, row := range rows {
		if b := r.binaryOf(row); !slices.Contains(binaries, b) {
			binaries = append(binaries, b)
		}
	}
	return binaries
}

// rerunNotes returns one sentence for each later run that still supplies samples.
func (r *Run) rerunNotes() (notes []string) {
	var origins []Origin
	workloads := make(map[Origin][]string)
	for _, s := range r.Samples {
		if s.Rerun == (Origin{}) {
			continue
		}
		if workloads[s.Rerun] == nil {
			origins = append(origins, s.Rerun)
		}
		workloads[s.Rerun] = append(workloads[s.Rerun], s.Row)
	}
	for _, o := range origins {
		slices.Sort(workloads[o])
		notes = append(notes, fmt.Sprintf("A separate run on %s, with %s, measured %s.", o.Date,
			o.binary(), strings.Join(slices.Compact(workloads[o]), ", ")))
	}
	return notes
}
