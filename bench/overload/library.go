package overload

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/service"
	"github.com/strata-coord/strata/bench/scenario"
)

// LibraryUsage describes the flags of RunLibrary.
const LibraryUsage = `Flags of library, which needs root:
  -systems LIST    strata or etcd (default: both)
  -requests N      requests in flight at each instance during a spike (default 60)
  -find-limit      instead of the table, raise -requests by a third in each of up to six steps,
                   until a spike costs the members an election, a lock or a registration
  -runs N          with -find-limit: the spikes that each step must survive (default 1)
`

const limitSteps = 6

// RunLibrary compares Strata's library with etcd's inside a service, and writes a table to w.
func RunLibrary(ctx context.Context, args []string, w io.Writer) error {
	flags := flag.NewFlagSet("library", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	systems := flags.String("systems", "strata,etcd", "")
	requests := flags.Int("requests", usualSpike, "")
	findLimit := flags.Bool("find-limit", false, "")
	runs := flags.Int("runs", 1, "")
	p, err := scenario.Parse(args, flags, full, quick)
	if err != nil {
		return err
	}
	if *requests < 1 || *runs < 1 {
		return errors.New("-requests and -runs must be at least 1")
	}
	p.systems = strings.Split(*systems, ",")
	for _, system := range p.systems {
		if system != strata && system != etcd {
			return fmt.Errorf("-systems: unknown system %q; want strata or etcd", system)
		}
	}

	if !*findLimit {
		return p.compareLibraries(ctx, *requests, w)
	}
	for _, system := range p.systems {
		spike := func(inFlight int) (r spikeResult, err error) {
			err = p.withService(ctx, system, members, func(t *trial) (err error) {
				r, err = t.measureSpike(ctx, inFlight)
				return err
			})
			return r, err
		}
		if err := searchLimit(w, systemTitles[system], *requests, *runs, spike); err != nil {
			return err
		}
	}
	return nil
}

// withService calls f with a new service of the given size.
func (p *plan) withService(ctx context.Context, system string, instances int, f func(*trial) error) error {
	t := &trial{plan: p, system: system,
		name: "library", tls: true, instances: instances,
		perform: func(t *trial, _ context.Context) ([]string, error) { return nil, f(t) }}
	if _, err := t.run(ctx); err != nil {
		return fmt.Errorf("measure the library of %s: %w", system, err)
	}
	return nil
}

// compareLibraries prints a Markdown table with a column for each system's member and client.
func (p *plan) compareLibraries(ctx context.Context, inFlight int, w io.Writer) error {
	rows := []string{"Measurement", "---", "Idle: write 100 bytes", "Idle: linearizable read",
		"Idle: lock and unlock", "Spike: application's latency", "Spike: write latency",
		"Spike: elections", "Spike: locks lost", "Spike: registrations lost"}
	for _, role := range []struct {
		name      string
		instances int
	}{{"member", members}, {"client", 2 * members}} {
		for _, system := range p.systems {
			err := p.withService(ctx, system, role.instances, func(t *trial) error {
				costs, err := t.measureCalls(ctx)
				if err != nil {
					return err
				}
				spike, err := t.measureSpike(ctx, inFlight)
				heading := []string{systemTitles[system] + " " + role.name, "--:"}
				for i, cell := range slices.Concat(heading, costs, spike.cells()) {
					rows[i] += " | " + cell
				}
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	_, err := fmt.Fprintf(w, "| %s |\n", strings.Join(rows, " |\n| "))
	return err
}

// measureCalls returns the latency and CPU time of each call. It averages over the instances,
// because calls at the leader are faster.
func (t *trial) measureCalls(ctx context.Context) (cells []string, err error) {
	var mean service.Costs
	for _, i := range t.busyInstances() {
		var costs service.Costs
		if err := t.cluster.CallService(ctx, i, fmt.Sprint(service.PathCosts, "?", t.calls), &costs); err != nil {
			return nil, err
		}
		for k, c := range costs {
			mean[k].Latency += c.Latency / members
			mean[k].CPU += c.CPU / members
		}
	}
	for _, c := range mean {
		cells = append(cells, fmt.Sprintf("%.2f ms (%d µs)", ms(c.Latency), c.CPU.Microseconds()))
	}
	return cells, nil
}

// searchLimit runs ever larger spikes until one does harm. It prints each spike, and then the
// application's mean latency in the last step that survived all of its runs.
func searchLimit(w io.Writer, title string, inFlight, runs int, spike func(inFlight int) (spikeResult, error)) error {
	fmt.Fprintf(w, "\n%s\n", spikeHeader)
	verdict := "did not survive the first step; lower -requests"
	for range limitSteps {
		var latency time.Duration
		for range runs {
			r, err := spike(inFlight)
			if err != nil {
				return err
			}
			fmt.Fprintf(w, "| %d requests | %s | %s | none |\n", inFlight, title, strings.Join(r.cells(), " | "))
			if !r.harmless() {
				_, err := fmt.Fprintf(w, "\n%s %s.\n", title, verdict)
				return err
			}
			latency += r.application / time.Duration(runs)
		}
		verdict = fmt.Sprintf("kept its leader and locks up to an application latency of %.2f s", latency.Seconds())
		inFlight += (inFlight + 2) / 3
	}
	_, err := fmt.Fprintf(w, "\n%s %s; raise -requests to find its limit.\n", title, verdict)
	return err
}
