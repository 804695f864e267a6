package watchers

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/strata-coord/strata/bench/child"
)

// fleet is a set of clients in helper processes.
type fleet struct {
	clients int
	helpers []*child.Process
}

// startFleet spreads the clients of all evenly over the given number of helpers. The caller must
// call stop.
func startFleet(ctx context.Context, all assignment, helpers int) (*fleet, error) {
	f := &fleet{clients: all.Count}
	for i := range helpers {
		a := all
		a.First = all.Count * i / helpers
		a.Count = all.Count*(i+1)/helpers - a.First
		p, err := child.StartSelf(ctx, HelperCommand)
		if err == nil {
			f.helpers = append(f.helpers, p)
			err = json.NewEncoder(p.In).Encode(a)
		}
		if err != nil {
			f.stop()
			return nil, fmt.Errorf("start a helper: %w", err)
		}
	}
	return f, nil
}

// stop kills the helpers, without closing their sessions.
func (f *fleet) stop() {
	for _, p := range f.helpers {
		p.Kill()
	}
}

func (f *fleet) pids() []int {
	var all []int
	for _, p := range f.helpers {
		all = append(all, p.PID())
	}
	return all
}

// status returns the combined status of all helpers.
func (f *fleet) status(q query) (status, error) {
	for _, p := range f.helpers {
		if err := json.NewEncoder(p.In).Encode(q); err != nil {
			return status{}, fmt.Errorf("query a helper: %w (%w)", err, p.Close())
		}
	}
	sum := status{Claims: make(map[string]int64), Members: make(map[string]int)}
	for i, p := range f.helpers {
		line, err := p.ReadLine()
		if err != nil {
			return status{}, err
		}
		var s status
		if err := json.Unmarshal([]byte(line), &s); err != nil {
			return status{}, fmt.Errorf("decode a helper's status: %w", err)
		}
		if i == 0 || s.OldestWrite.Before(sum.OldestWrite) {
			sum.OldestWrite = s.OldestWrite
		}
		sum.add(s)
	}
	return sum, nil
}

// add adds every field of another helper's status but OldestWrite.
func (s *status) add(other status) {
	if other.Change > s.Change {
		s.Change, s.Readers, s.LastRead = other.Change, 0, time.Time{}
	}
	if other.Change == s.Change {
		s.Readers += other.Readers
		if other.LastRead.After(s.LastRead) {
			s.LastRead = other.LastRead
		}
	}
	s.Pause = max(s.Pause, other.Pause)
	s.Disconnects += other.Disconnects
	s.Expiries += other.Expiries
	if other.LastError != "" {
		s.LastError = other.LastError
	}
	maps.Copy(s.Claims, other.Claims)
	for member, n := range other.Members {
		s.Members[member] += n
	}
}

// readersOf returns the number of clients that have read a change, which must be the latest.
func (s *status) readersOf(change uint64) int {
	if s.Change != change {
		return 0
	}
	return s.Readers
}
