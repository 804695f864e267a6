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

// compare measures all systems in turn, so many times, and writes a table. It goes on without those
// that fail.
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
			b.say("round %d of %d: %s", round+1, b.rounds, s.name)
			f := make(figures) // what was measured before a failure counts
			seen[s.name] = append(seen[s.name], f)
			err := b.measure(ctx, s, f)
			if ctx.Err() != nil {
				return errors.Join(context.Cause(ctx), seen.table(w, all))
			}
			if err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", s.name, err))
				b.say("%s failed: %v", s.name, err)
			}
		}
	}
	b.say("done")
	return errors.Join(seen.table(w, all), failed)
}

// measure starts a system, and takes its figures.
func (b *bench) measure(ctx context.Context, s *system, f figures) (err error) {
	r, err := b.start(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.stop()) }()
	if _, err := r.ask(fmt.Sprintf("open %d %d", b.callers, b.instances)); err != nil {
		return err
	}
	if s.slow {
		return b.changes(r, f, 0, s.polls)
	}
	if err := b.changes(r, make(figures), b.warm, s.polls); err != nil {
		return err
	}
	if err := b.changes(r, f, b.time, s.polls); err != nil {
		return err
	}
	if err := b.lookups(r, f); err != nil {
		return err
	}
	if _, err := r.ask("close"); err != nil {
		return err
	}
	if err := b.registrations(r, make(figures), b.warm); err != nil {
		return err
	}
	return b.registrations(r, f, b.time)
}

// changes has callers learn of changes, one after the other, until the time is over.
func (b *bench) changes(r *running, f figures, d time.Duration, atOnce bool) error {
	var added, changed, dropped []time.Duration
	for began, n := time.Now(), 0; n == 0 || time.Since(began) < d; n++ {
		answers := make(map[string][]time.Duration)
		if atOnce { // each with an instance of its own
			var err error
			answers, err = r.ask(fmt.Sprint("add ", b.instances+r.turns),
				fmt.Sprint("change ", r.turns), fmt.Sprint("drop ", b.instances-1-r.turns))
			if err != nil {
				return err
			}
			r.turns++
		} else {
			for _, verb := range []string{"add", "change", "drop"} {
				took, err := r.one(fmt.Sprint(verb, " ", b.instances))
				if err != nil {
					return err
				}
				answers[verb] = []time.Duration{took}
			}
		}
		added = append(added, answers["add"]...)
		changed = append(changed, answers["change"]...)
		dropped = append(dropped, answers["drop"]...)
	}
	f[heardAdded], f[heardAdded99] = milliseconds(at(added, 50)), milliseconds(at(added, 99))
	f[heardChanged], f[heardDropped] = milliseconds(at(changed, 50)), milliseconds(at(dropped, 50))
	return nil
}

// lookupsAtOnce are timed together. The first batches are for warming up.
const (
	lookupsAtOnce = 100_000
	lookupBatches = 10
)

func (b *bench) lookups(r *running, f figures) error {
	var took []time.Duration
	for range lookupBatches {
		t, err := r.one(fmt.Sprint("lookup ", lookupsAtOnce))
		if err != nil {
			return err
		}
		took = append(took, t)
	}
	f[looked] = float64(at(took[lookupBatches/2:], 50)) / lookupsAtOnce
	return nil
}

// registrations fills a service again and again, until the time is over.
func (b *bench) registrations(r *running, f figures, d time.Duration) error {
	var answered, known, servers, all time.Duration
	n := 0
	for began := time.Now(); n == 0 || time.Since(began) < d; n += b.many {
		serversBefore, allBefore := r.usage()
		answers, err := r.ask(fmt.Sprint("fill ", b.many))
		if err != nil {
			return err
		}
		serversAfter, allAfter := r.usage()
		took := answers["fill"]
		if len(took) != 2 {
			return fmt.Errorf("unexpected driver response to fill: %v", took)
		}
		answered, known = answered+took[0], known+took[1]
		servers += serversAfter.CPU - serversBefore.CPU
		all += allAfter.CPU - allBefore.CPU
		if _, err := r.ask("clear"); err != nil {
			return err
		}
	}
	count := float64(n)
	f[registered], f[acknowledged] = count/known.Seconds(), count/answered.Seconds()
	f[allCPU] = float64(all.Microseconds()) / count
	if r.cluster != nil {
		f[serversCPU] = float64(servers.Microseconds()) / count
	}
	return nil
}

// at is a percentile; 0 if there are none.
func at(ds []time.Duration, percent int) time.Duration {
	if len(ds) == 0 {
		return 0
	}
	ds = slices.Sorted(slices.Values(ds))
	return ds[(len(ds)*percent+99)/100-1]
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
