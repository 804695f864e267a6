package main

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/bench/report"
)

func TestReadResultsHandlesMarksAndKillRequests(t *testing.T) {
	var driverInput strings.Builder
	killed, seen := 0, 0
	lines := `{"Mark":"begin"}` + "\n" + `{"Mark":"kill"}` + "\n" + `{"Mark":"end"}` + "\n" + `{"Result":{"Count":5,"Seconds":2}}` + "\n" + `{"Result":{"Count":6,"Seconds":1}}` + "\n"
	got, err := readResults(strings.NewReader(lines), &driverInput, os.Getpid(), nil,
		func() error { killed++; return nil }, func(measured) { seen++ })
	if err != nil || len(got) != 2 {
		t.Fatalf("readResults = %+v, %v; want two results", got, err)
	}
	if killed != 1 || driverInput.String() != "killed\n" || seen != 2 {
		t.Errorf("kills, driver input, callbacks = %d, %q, %d; want 1, a confirmation, 2", killed,
			driverInput.String(), seen)
	}
	if got[0].Count != 5 || got[0].window <= 0 {
		t.Errorf("first result = %+v, want count 5 with a window", got[0])
	}
	if got[1].Count != 6 || got[1].window != 0 {
		t.Errorf("second result = %+v, want count 6 without a window", got[1])
	}
}

func TestReadResultsReportsKillAndParseErrors(t *testing.T) {
	errKill := errors.New("kill failed")
	if _, err := readResults(strings.NewReader(`{"Mark":"kill"}`), &strings.Builder{}, os.Getpid(),
		nil, func() error { return errKill }, nil); !errors.Is(err, errKill) {
		t.Errorf("readResults error = %v, want %v", err, errKill)
	}
	if _, err := readResults(strings.NewReader("panic: no"), &strings.Builder{}, os.Getpid(), nil,
		nil, nil); err == nil {
		t.Error("readResults of invalid JSON succeeded, want an error")
	}
}

func newRecorder() *runner {
	return &runner{rates: make(map[string]float64), progress: &strings.Builder{}}
}

func TestRecordScalesCPUTimeAndComputesKeptShare(t *testing.T) {
	r := newRecorder()
	// The runner's window is twice as long as the driver's, so half of the CPU time counts.
	r.record(step{name: "peak"}, report.Strata, 3, measured{
		Count: 1000, Seconds: 1, window: 2e9, server: 4e9, client: 2e9,
	}, nil)
	r.record(step{name: "overload", overloads: "peak"}, report.Strata, 3, measured{
		Count: 900, Seconds: 1, Values: map[string]float64{"shed": 0.5},
	}, nil)
	got := r.samples
	if len(got) != 2 || got[0].System != report.Strata || got[0].Round != 3 || got[0].Server != 2 ||
		got[0].Client != 1 || got[1].Values["kept"] != 0.9 {
		t.Errorf("samples = %+v, want Strata in round 3, CPU times 2 and 1, and kept 0.9", got)
	}
}
