package availability

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// measurement is the outcome of one trial. The page defines the values.
type measurement struct {
	Writes            count `json:"successful_writes,omitzero"`
	Reads             count `json:"successful_reads,omitzero"`
	ReadonlyReads     count `json:"successful_readonly_reads,omitzero"`
	PauseMillis       int64 `json:"pause_ms,omitzero"`
	RejoinMillis      int64 `json:"rejoin_ms,omitempty"`
	Elections         int   `json:"elections,omitzero"`
	LostSessions      count `json:"lost_sessions,omitzero"`
	LostLocks         count `json:"lost_locks,omitzero"`
	LostRegistrations count `json:"lost_registrations,omitzero"`
	Recovered         bool  `json:"recovered,omitzero"`
	StallMillis       int64 `json:"stall_ms"` // see watchScheduler

	// Services is set for a rolling deploy, which otherwise has only StallMillis.
	Services []serviceResult `json:"services,omitempty"`
}

// result is one run of a row, and one line of a system's results file.
type result struct {
	Fault string `json:"fault"`
	measurement
	Failed   bool   `json:"failed,omitempty"` // the trial produced no measurement
	Version  string `json:"version"`
	Date     string `json:"date"`
	Machine  string `json:"machine"`
	Parallel int    `json:"parallel"`
}

// completed returns the runs that produced a measurement.
func completed(runs []result) []result {
	return slices.DeleteFunc(slices.Clone(runs), func(r result) bool { return r.Failed })
}

func resultsFile(dir, system string) string {
	return filepath.Join(dir, "availability", system+".jsonl")
}

// loadResults returns a system's stored runs by the name of their fault.
func loadResults(dir, system string) (map[string][]result, error) {
	file := resultsFile(dir, system)
	data, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	results := make(map[string][]result)
	for line := range bytes.Lines(data) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		results[r.Fault] = append(results[r.Fault], r)
	}
	return results, nil
}

// storeRuns replaces a system's runs of one fault, and keeps those of the other faults.
func storeRuns(dir, system string, runs ...result) error {
	results, err := loadResults(dir, system)
	if err != nil {
		return err
	}
	results[runs[0].Fault] = runs
	var data bytes.Buffer
	for _, f := range faults {
		for _, r := range results[f.name] {
			if err := json.NewEncoder(&data).Encode(r); err != nil {
				return err
			}
		}
	}
	file := resultsFile(dir, system)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", data.Bytes(), 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}
