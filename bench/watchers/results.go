package watchers

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// result is one run of one part, and one line of the results file. Times are in seconds.
type result struct {
	part
	Servers   int     `json:"servers"`             // agents or observers
	MaxAgents int     `json:"max_agents,omitzero"` // the members' flag, if it was set
	CPUWeight int     `json:"cpu_weight,omitzero"` // of each voter's cgroup, if it had one
	CPUQuota  float64 `json:"cpu_quota,omitzero"`  // likewise, in cores
	Run       int     `json:"run,omitzero"`        // counts from 0
	Timeout   float64 `json:"session_timeout"`

	Startup         float64 `json:"startup"`  // until every client has read the first value
	Delivery        float64 `json:"delivery"` // the median time until every client has read a change
	SlowestDelivery float64 `json:"slowest_delivery"`
	Expiries        int     `json:"expiries"`   // sessions that expired before any fault
	IdleBytes       memory  `json:"idle_bytes"` // before the clients started
	Bytes           memory  `json:"bytes"`      // after the changes

	Faults []outcome `json:"faults,omitempty"`

	Commit  string `json:"commit"`
	Date    string `json:"date"`
	Machine string `json:"machine"`
}

// memory is the resident memory of each kind of process, in total.
type memory struct {
	Voters  int64 `json:"voters"`
	Servers int64 `json:"servers"`          // agents or observers
	Clients int64 `json:"clients,omitzero"` // only for Go clients
}

// total returns the memory of all processes but the clients.
func (m memory) total() int64 { return m.Voters + m.Servers }

// outcome is the measurement of one fault.
type outcome struct {
	Fault       string `json:"fault"`
	MovedAgents int    `json:"moved_agents,omitzero"` // the agents of a crashed member
	Leader      bool   `json:"leader,omitzero"`       // the crashed member was the leader

	Sessions      loss `json:"sessions"`
	Locks         loss `json:"locks"`
	Registrations loss `json:"registrations"`
	Disconnects   int  `json:"disconnects"` // only for ZooKeeper clients

	Pause     float64 `json:"pause"`
	Delivery  float64 `json:"delivery"`
	Unreached int     `json:"unreached,omitzero"` // clients that missed a change for waitLimit

	// These are the cores that all members and all agents used after the recovery.
	MemberCores float64 `json:"member_cores,omitzero"`
	AgentCores  float64 `json:"agent_cores,omitzero"`
}

type loss struct {
	Lost int `json:"lost"`
	Of   int `json:"of"`
}

// hasLosses reports whether any client lost anything, including a change.
func (r *result) hasLosses() bool {
	return r.Expiries > 0 || slices.ContainsFunc(r.Faults, func(o outcome) bool {
		return o.Sessions.Lost+o.Locks.Lost+o.Registrations.Lost+o.Unreached > 0
	})
}

func resultsFile(dir string) string { return filepath.Join(dir, "watchers", "results.jsonl") }

func loadResults(dir string) ([]result, error) {
	data, err := os.ReadFile(resultsFile(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var results []result
	for line := range bytes.Lines(data) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("read %s: %w", resultsFile(dir), err)
		}
		results = append(results, r)
	}
	return results, nil
}

// storeResult replaces one run of a row, and deletes the row's later runs. The first run thus
// discards all runs of a previous measurement.
func storeResult(dir string, r result) error {
	results, err := loadResults(dir)
	if err != nil {
		return err
	}
	results = slices.DeleteFunc(results, func(old result) bool {
		return compareRows(old, r) == 0 && old.Run >= r.Run
	})
	var data bytes.Buffer
	for _, r := range sorted(append(results, r)) {
		if err := json.NewEncoder(&data).Encode(r); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Dir(resultsFile(dir)), 0o755); err != nil {
		return err
	}
	return replaceFile(resultsFile(dir), data.Bytes())
}

// compareRows orders results by system, size and CPU share. It returns 0 for runs of the same row.
func compareRows(a, b result) int {
	return cmp.Or(slices.Index(systems, a.System)-slices.Index(systems, b.System),
		a.Clients-b.Clients, a.CPUWeight-b.CPUWeight, cmp.Compare(a.CPUQuota, b.CPUQuota))
}

// sorted orders results by row, and keeps the order of a row's runs.
func sorted(results []result) []result {
	return slices.SortedStableFunc(slices.Values(results), compareRows)
}

// replaceFile replaces a file atomically, so that an interrupted run keeps the earlier results.
func replaceFile(file string, data []byte) error {
	if err := os.WriteFile(file+".new", data, 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}
