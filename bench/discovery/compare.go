package discovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// compare measures every system in each round, and writes a table. It continues if a system fails.
func (b *bench) compare(ctx context.Context, w io.Writer) error {
	all := b.systems()
	seen := make(results)
	var failed error
	for round := range b.rounds {
		for n := range all {
			s := &all[n]
			if s.slow && round > 0 || !strings.Contains(s.name, b.system) {
				continue
			}
			b.logf("round %d of %d: %s", round+1, b.rounds, s.name)
			f := make(roundResults) // results from before a failure are kept
			seen[s.name] = append(seen[s.name], f)
			err := b.measure(ctx, s, f)
			if ctx.Err() != nil {
				return errors.Join(context.Cause(ctx), seen.table(w, all))
			}
			if err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", s.name, err))
				b.logf("%s failed: %v", s.name, err)
			}
		}
	}
	b.logf("done")
	return errors.Join(seen.table(w, all), failed)
}

// measure starts a system and stores its results in f.
func (b *bench) measure(ctx context.Context, s *system, f roundResults) (err error) {
	r, err := b.start(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.stop()) }()
	if _, err := r.request(fmt.Sprintf("open %d %d", b.callers, b.instances)); err != nil {
		return err
	}
	if s.slow {
		return b.changes(r, f, 0, s.polls)
	}
	if err := b.changes(r, make(roundResults), b.warm, s.polls); err != nil {
		return err
	}
	if err := b.changes(r, f, b.time, s.polls); err != nil {
		return err
	}
	if err := b.lookups(r, f); err != nil {
		return err
	}
	if _, err := r.request("close"); err != nil {
		return err
	}
	if err := b.registrations(r, make(roundResults), b.warm); err != nil {
		return err
	}
	return b.registrations(r, f, b.time)
}

// changes measures the propagation of changes for the duration d. If atOnce is set, each addition,
// update and removal run concurrently.
func (b *bench) changes(r *running, f roundResults, d time.Duration, atOnce bool) error {
	var added, changed, dropped []time.Duration
	for began, n := time.Now(), 0; n == 0 || time.Since(began) < d; n++ {
		responses := make(map[string][]time.Duration)
		if atOnce { // each command uses a different instance
			var err error
			responses, err = r.request(fmt.Sprint("add ", b.instances+r.turns),
				fmt.Sprint("change ", r.turns), fmt.Sprint("drop ", b.instances-1-r.turns))
			if err != nil {
				return err
			}
			r.turns++
		} else {
			for _, verb := range []string{"add", "change", "drop"} {
				took, err := r.requestOne(fmt.Sprint(verb, " ", b.instances))
				if err != nil {
					return err
				}
				responses[verb] = []time.Duration{took}
			}
		}
		added = append(added, responses["add"]...)
		changed = append(changed, responses["change"]...)
		dropped = append(dropped, responses["drop"]...)
	}
	f[addLatency], f[addLatencyP99] = milliseconds(percentile(added, 50)),
		milliseconds(percentile(added, 99))
	f[changeLatency], f[dropLatency] = milliseconds(percentile(changed, 50)),
		milliseconds(percentile(dropped, 50))
	return nil
}

// Lookups are timed in batches. The first half of the batches is the warm-up.
const (
	lookupBatchSize = 100_000
	lookupBatches   = 10
)

func (b *bench) lookups(r *running, f roundResults) error {
	var took []time.Duration
	for range lookupBatches {
		t, err := r.requestOne(fmt.Sprint("lookup ", lookupBatchSize))
		if err != nil {
			return err
		}
		took = append(took, t)
	}
	f[lookupTime] = float64(percentile(took[lookupBatches/2:], 50)) / lookupBatchSize
	return nil
}

// registrations repeatedly fills and clears a service for the duration d.
func (b *bench) registrations(r *running, f roundResults, d time.Duration) error {
	var acknowledgedTime, known, servers, all time.Duration
	n := 0
	for began := time.Now(); n == 0 || time.Since(began) < d; n += b.bulkInstances {
		serversBefore, allBefore := r.usage()
		responses, err := r.request(fmt.Sprint("fill ", b.bulkInstances))
		if err != nil {
			return err
		}
		serversAfter, allAfter := r.usage()
		took := responses["fill"]
		if len(took) != 2 {
			return fmt.Errorf("unexpected driver response to fill: %v", took)
		}
		acknowledgedTime, known = acknowledgedTime+took[0], known+took[1]
		servers += serversAfter.CPU - serversBefore.CPU
		all += allAfter.CPU - allBefore.CPU
		if _, err := r.request("clear"); err != nil {
			return err
		}
	}
	count := float64(n)
	f[registered], f[acknowledged] = count/known.Seconds(), count/acknowledgedTime.Seconds()
	f[allCPU] = float64(all.Microseconds()) / count
	if r.cluster != nil {
		f[serversCPU] = float64(servers.Microseconds()) / count
	}
	return nil
}

// percentile returns a percentile of ds, or 0 if ds is empty.
func percentile(ds []time.Duration, percent int) time.Duration {
	if len(ds) == 0 {
		return 0
	}
	ds = slices.Sorted(slices.Values(ds))
	return ds[(len(ds)*percent+99)/100-1]
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
