package load

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// Spec describes a workload to a driver. Kind determines which other fields apply.
type Spec struct {
	Kind    string   // the workload; each driver documents its kinds
	Op      string   `json:",omitempty"` // set, get, local, create, mixed or mixed-watch
	Servers []string `json:",omitempty"` // host:port; sessions are assigned round-robin
	Root    string   `json:",omitempty"` // the parent of all znodes of the workload
	CA      string   `json:",omitempty"` // a CA certificate file; enables TLS in closed loops

	Sessions int `json:",omitempty"` // the number of sessions, callers or watchers
	Depth    int `json:",omitempty"` // requests in flight per session
	Keys     int `json:",omitempty"` // the number of keys to read and write
	Size     int `json:",omitempty"` // the value size in bytes
	Locks    int `json:",omitempty"` // client i contends for lock i mod Locks
	Rounds   int `json:",omitempty"` // the number of changes in a fan-out

	Warmup   time.Duration `json:",omitempty"` // unmeasured time before the measurement
	Duration time.Duration `json:",omitempty"` // the length of the measurement
	Pause    time.Duration `json:",omitempty"` // probe: the longest pause before a request
	Rate     float64       `json:",omitempty"` // total requests per second in an open loop
	Since    int64         `json:",omitempty"` // recover: the restart time in Unix nanoseconds
	Dir      string        `json:",omitempty"` // the data directory of in-process members
	Members  int           `json:",omitempty"` // the number of in-process members

	// Background is the number of writes, and also of reads, that other clients send per second.
	Background float64  `json:",omitempty"`
	Command    []string `json:",omitempty"` // starts the driver of a client library
}

// Arg encodes the spec as a command-line argument.
func (s Spec) Arg() (string, error) {
	b, err := json.Marshal(s)
	return string(b), err
}

// ParseSpec decodes the result of Arg.
func ParseSpec(arg string) (Spec, error) {
	var s Spec
	if err := json.Unmarshal([]byte(arg), &s); err != nil {
		return Spec{}, fmt.Errorf("parse workload spec: %w", err)
	}
	return s, nil
}

// ParseSpecs decodes the arguments of a driver, which needs at least one spec.
func ParseSpecs(args []string) ([]Spec, error) {
	if len(args) == 0 {
		return nil, errors.New("the driver needs a workload spec as its argument")
	}
	var specs []Spec
	for _, arg := range args {
		s, err := ParseSpec(arg)
		if err != nil {
			return nil, err
		}
		specs = append(specs, s)
	}
	return specs, nil
}
