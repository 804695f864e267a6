package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// The outage table checks one rule for readonly and eventual routes: a server that has a value
// keeps serving it during an outage, and a client that can reach a quorum finds it.
//
// A row is a server, an outage and an event during that outage. A cell is one reader in a row. The
// readers of a row share a cluster, but each has its own subtree, so that none fills the cache for
// another. Subtests are named SERVER/OUTAGE/MEANWHILE/VARIANT/READER:
//
//	go test -tags long ./server -run 'TestOutageTable/relayed/silent/start/mirror/dns'

const (
	atMember, atAgent, behindRelay = "member", "agent", "relayed"

	oneSurvives, oneRestarts, allRefuse, allSilent = "survivor", "restarted", "refused", "silent"

	nothingHappens, readerReconnects = "nothing", "reconnect"
	readerStarts, agentRestarts      = "start", "agent-restart"
)

type tableRow struct {
	server, outage, meanwhile string

	mirror bool // the agent has --mirror /config,/services
	ahead  bool // the clients see an unrelated write just before the outage
}

func (r tableRow) String() string {
	variant := "plain"
	if r.mirror {
		variant = "mirror"
	}
	if r.ahead {
		variant += "-ahead"
	}
	return strings.Join([]string{r.server, r.outage, r.meanwhile, variant}, "/")
}

// possible reports whether the row can occur. A member has no cache, must be running to serve a
// reader, and cannot keep its readers when it restarts.
func (r tableRow) possible() bool {
	if r.server != atMember {
		return true
	}
	running := r.outage == oneSurvives || r.outage == oneRestarts && r.meanwhile != nothingHappens
	return running && !r.mirror && r.meanwhile != agentRestarts
}

func tableRows() (rows []tableRow) {
	for _, server := range []string{atMember, atAgent, behindRelay} {
		for _, outage := range []string{oneSurvives, oneRestarts, allRefuse, allSilent} {
			for _, meanwhile := range []string{nothingHappens, readerReconnects, readerStarts, agentRestarts} {
				for variant := range 4 {
					rows = append(rows, tableRow{server, outage, meanwhile, variant&1 != 0, variant&2 != 0})
				}
			}
		}
	}
	return slices.DeleteFunc(rows, func(r tableRow) bool { return !r.possible() })
}

// A promise is the set of outcomes that the manual allows for a read.
type promise string

const (
	wantValue   promise = "the value"
	wantRefusal promise = "a refusal"
	wantEither  promise = "the value or a refusal"
)

// promised returns the outcome of a read after the row's event.
func (r tableRow) promised(reader tableReader) promise {
	// A member that restarts without a quorum withholds its saved state from agents.
	memberServes := r.outage == oneSurvives ||
		r.outage == oneRestarts && (reader.route == eventualRoute || r.server == atMember)
	// An agent caches its --mirror paths, and the subtrees that its clients have been using.
	agentHas := r.server != atMember && (r.mirror || r.meanwhile != readerStarts || reader.catalog)
	resumes := reader.session && (r.meanwhile == readerReconnects || r.meanwhile == agentRestarts)

	switch {
	case reader.keepsFile && r.meanwhile == readerStarts:
		return wantRefusal // a pass of file sync needs a quorum
	case reader.keepsFile:
		return wantValue
	case !memberServes && !agentHas:
		return wantRefusal
	case !memberServes && r.meanwhile == agentRestarts && !r.mirror:
		return wantEither // only --mirror paths are certain to be on disk
	case resumes && r.server == atMember && r.outage == oneRestarts:
		return wantEither // the member may have no record that the client holds no lock
	case resumes && r.ahead && !memberServes && reader.route == readonlyRoute:
		return wantEither // the client may have seen a newer zxid than the cache
	}
	return wantValue
}

const (
	// valueLimit covers the five seconds for which a request, or a write before it, waits for a
	// leader. An agent goes offline sooner.
	valueLimit = 6 * time.Second
	// refusalLimit covers an agent's failover timeout, for a write and for the read after it.
	refusalLimit = 25 * time.Second
	// recoveryLimit covers an agent's search for the quorum, and a reader's retry delay.
	recoveryLimit = 15 * time.Second
	// maxDisconnects allows one each for the outage, the row's event and the return of the quorum.
	maxDisconnects = 3

	readInterval = 500 * time.Millisecond
)

// tableSample lists the rows that run below level 3. Level 1 runs the first two.
var tableSample = []string{
	"agent/refused/reconnect/mirror",
	"member/survivor/nothing/plain-ahead",
	"member/restarted/start/plain",
	"agent/restarted/reconnect/mirror-ahead",
	"agent/silent/agent-restart/mirror",
	"relayed/silent/nothing/mirror-ahead",
	"relayed/survivor/start/plain",
}

func TestOutageTable(t *testing.T) {
	t.Parallel()
	sample := tableSample[:longtest.PickQuick(2, len(tableSample))]
	for _, row := range tableRows() {
		if longtest.Pick(!slices.Contains(sample, row.String()), false) {
			continue
		}
		t.Run(row.String(), func(t *testing.T) {
			var cells []*tableCell
			for _, readers := range row.readerGroups() {
				faketime.Test(t, func(t *testing.T) {
					cells = append(cells, runTableRow(t, row, readers)...)
				})
			}
			for _, c := range cells {
				t.Run(c.name, func(t *testing.T) {
					for _, failure := range c.failures {
						t.Error(failure)
					}
				})
			}
		})
	}
}

// readerGroups returns the readers that can share a cluster. A DNS listener makes an agent cache
// all services, which would hide the cache misses of other readers.
func (r tableRow) readerGroups() [][]tableReader {
	all := tableReaders()
	if r.server == atMember || r.mirror {
		return [][]tableReader{all}
	}
	i := slices.IndexFunc(all, func(reader tableReader) bool { return reader.catalog })
	return [][]tableReader{slices.Concat(all[:i], all[i+1:]), {all[i]}}
}

func runTableRow(t *testing.T, row tableRow, readers []tableReader) []*tableCell {
	c := newTableCluster(t, row, readers)
	defer c.each((*tableCell).stop)
	started := row.meanwhile != readerStarts

	if started {
		c.each(func(cell *tableCell) { cell.expect("before the outage", wantValue, c.warmUpTime()) })
	} else {
		<-time.After(c.warmUpTime())
	}
	if row.ahead {
		c.writeUnrelated()
	}

	c.beginOutage()
	if started && (row.server != atMember || row.outage != oneRestarts) {
		c.each(func(cell *tableCell) { cell.expect("as the outage begins", wantValue, 8*time.Second) })
	} else {
		<-time.After(8 * time.Second)
	}
	c.interrupt()
	c.each(func(cell *tableCell) {
		cell.expect("during the outage", row.promised(cell.tableReader), 12*time.Second)
	})

	c.endOutage()
	c.each((*tableCell).expectNewValue)
	return c.cells
}

// tableCell is one reader in one row.
type tableCell struct {
	tableReader
	cluster *tableCluster
	dir     string // the reader's own subtree

	read        readFunc // nil while the reader is stopped
	cancel      context.CancelFunc
	work        sync.WaitGroup // the reader's goroutines
	zk          tableZKClient  // outlives a stop, as the session does
	file        string         // the target of file sync
	disconnects int
	failures    []string
}

func (c *tableCell) failf(format string, args ...any) {
	c.failures = append(c.failures, fmt.Sprintf(format, args...))
}

// readOnce starts the reader if necessary, and returns its current value.
func (c *tableCell) readOnce() (string, error) {
	ctx, cancel := context.WithTimeout(c.cluster.t.Context(), refusalLimit)
	defer cancel()
	if c.read == nil {
		running, stop := context.WithCancel(c.cluster.t.Context())
		read, err := c.start(running, c)
		if err != nil {
			stop()
			return "", err
		}
		c.read, c.cancel = read, stop
	}
	return c.read(ctx)
}

func (c *tableCell) stop() {
	if c.read != nil {
		c.cancel()
		c.work.Wait()
		c.read = nil
	}
}

// expect reads repeatedly for the duration d, and records the first read that breaks the promise.
func (c *tableCell) expect(when string, want promise, d time.Duration) {
	failed := false
	for start := time.Now(); time.Since(start) < d; <-time.After(readInterval) {
		began := time.Now()
		got, err := c.readOnce()
		took := time.Since(began)
		served := err == nil && got == oldAddress && (took <= valueLimit || want == wantEither)
		refused := errors.Is(err, errRefused) && took < refusalLimit
		if kept := served && want != wantRefusal || refused && want != wantValue; !kept && !failed {
			failed = true
			c.failf("%s: read at %v = %q, %v after %v, want %s", when, began.Sub(start), got, err, took, want)
		}
	}
}

// expectNewValue waits for the value that was written after the quorum returned.
func (c *tableCell) expectNewValue() {
	for start := time.Now(); ; <-time.After(readInterval) {
		got, err := c.readOnce()
		took := time.Since(start)
		outdated := err == nil && got == oldAddress || errors.Is(err, errRefused)
		if outdated && took <= recoveryLimit {
			continue
		}
		if err != nil || got != newAddress || took > recoveryLimit {
			c.failf("after the outage: read = %q, %v after %v, want %q within %v",
				got, err, took, newAddress, recoveryLimit)
		}
		break
	}
	if c.disconnects > maxDisconnects {
		c.failf("the reader was disconnected %d times, want at most %d", c.disconnects, maxDisconnects)
	}
}
