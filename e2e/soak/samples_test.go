//go:build long && linux

package soak

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/steady"
)

// resource names a series of samples.
type resource string

const (
	heap           resource = "heap_kib" // live, and without the data
	goroutines     resource = "goroutines"
	descriptors    resource = "descriptors"
	dataSize       resource = "data_kib" // counted against the memory budget
	znodes         resource = "znodes"
	eventualZnodes resource = "eventual_znodes"
	tombstones     resource = "tombstones"
	raftLog        resource = "log_kib"
	snapshots      resource = "snapshots_kib"
	journal        resource = "journal_kib"
	cachedChunks   resource = "chunks_kib"
	otherFiles     resource = "other_files_kib"
	// These are not judged.
	raftTerm resource = "term"
	cpuTime  resource = "cpu_seconds"
)

// history holds the samples of one server.
type history map[resource][]point

// sample measures the server after a garbage collection. It also returns the heap profile.
func (s *server) sample() (map[resource]float64, string, error) {
	profile, err := s.Get("/debug/pprof/heap?gc=1")
	if err != nil {
		return nil, "", err
	}
	text, err := s.Get("/metrics")
	if err != nil {
		return nil, "", err
	}
	disk, err := steady.MeasureDisk(s.dir)
	if err != nil {
		return nil, "", err
	}
	metric := func(name string) float64 {
		_, rest, _ := strings.Cut(text, "\n"+name+" ")
		line, _, _ := strings.Cut(rest, "\n")
		value, parseErr := strconv.ParseFloat(line, 64)
		if parseErr != nil {
			err = fmt.Errorf("read the metric %s: %w", name, parseErr)
		}
		return value
	}
	values := map[resource]float64{
		heap:        metric("go_memstats_heap_alloc_bytes") / kib,
		goroutines:  metric("go_goroutines"),
		descriptors: metric("process_open_fds"),
		cpuTime:     metric("process_cpu_seconds_total"),
		otherFiles:  float64(disk.Other) / kib,
	}
	if !s.member {
		values[cachedChunks] = float64(disk.Chunks) / kib
		return values, profile, err
	}
	values[dataSize] = metric("strata_memory_data_bytes") / kib
	values[heap] -= values[dataSize]
	values[znodes] = metric("strata_znodes")
	values[eventualZnodes] = metric("strata_eventual_znodes")
	values[tombstones] = metric("strata_eventual_tombstones")
	values[raftTerm] = metric("strata_raft_term")
	values[raftLog] = float64(disk.Log) / kib
	values[snapshots] = float64(disk.Snapshots) / kib
	values[journal] = float64(disk.Journal) / kib
	return values, profile, err
}

// observe samples the server and logs the samples until ctx is done. It saves the last heap profile
// of every ten minutes in the directory output.
func (s *server) observe(
	ctx context.Context, t *testing.T, start time.Time, interval time.Duration, output string,
) history {
	h := make(history)
	for sleep(ctx, interval) {
		values, profile, err := s.sample()
		at := since(start)
		if err != nil {
			t.Logf("%v %s: no sample: %v", at, s.Name, err)
			continue
		}
		for r, value := range values {
			h[r] = append(h[r], point{at, value})
		}
		t.Logf("%v %s: %s", at, s.Name, formatSample(values))
		name := fmt.Sprintf("%s-%03.0fm.heap", s.Name, at.Truncate(10*time.Minute).Minutes())
		if err := os.WriteFile(filepath.Join(output, name), []byte(profile), 0o600); err != nil {
			t.Log(err)
		}
	}
	return h
}

func formatSample(values map[resource]float64) string {
	var fields []string
	for _, r := range slices.Sorted(maps.Keys(values)) {
		fields = append(fields, fmt.Sprintf("%s=%.0f", r, values[r]))
	}
	return strings.Join(fields, " ")
}
