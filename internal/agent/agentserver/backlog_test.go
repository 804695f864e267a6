package agentserver

import (
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// validatedPath is the path whose writes block in Submit until the test finishes their validation.
const validatedPath = "/validated"

// backlogTest is both an agent and the tier of its connection.
type backlogTest struct {
	tiers.Tier
	*manualAgent
	validated chan struct{}
	bypass    func(protocol.Message) // if not nil, it replaces link.Send; see ignoreWindow

	mu        sync.Mutex // guards the remaining fields
	submitted []string
	answered  []uint64
}

func runBacklogTest(t *testing.T, test func(*testing.T, *backlogTest)) {
	faketime.Test(t, func(t *testing.T) {
		tree := memtier.New(memtier.Options{})
		t.Cleanup(tree.Close)
		sessions := memtier.NewSessions(tree, time.Second, time.Minute)
		t.Cleanup(sessions.Stop)
		x := &backlogTest{Tier: tree, validated: make(chan struct{})}
		s := &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{Tier: x, Sessions: sessions}}
		s.turns.SetValidates(func(op *tiers.Op) bool { return op.Path == validatedPath })
		x.manualAgent = connectAgent(t, s)
		x.ac.backlog.limit = 256 << 10
		go func() {
			for f, err := x.link.Read(); err == nil; f, err = x.link.Read() {
				x.mu.Lock()
				x.answered = append(x.answered, f.Number)
				x.mu.Unlock()
			}
		}()
		test(t, x)
	})
}

func (x *backlogTest) Submit(_ context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Path == validatedPath {
		<-x.validated
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.submitted = append(x.submitted, txn.Ops[0].Path)
	return new(tiers.Pending) // no response reveals that the agent has left
}

// send sends a frame, waits until the member is idle, and returns the frame's number.
func (x *backlogTest) send(kind protocol.Kind, body ...any) uint64 {
	x.last++
	send := x.link.Send
	if x.bypass != nil {
		send = x.bypass
	}
	send(protocol.Message{
		Kind: kind, Number: x.last, Urgent: kind.Urgent(), Body: func() []any { return body },
	})
	synctest.Wait()
	return x.last
}

func (x *backlogTest) write(path string, data []byte) {
	txn := protocol.EncodeTxn(&tiers.Txn{
		Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: path, Data: data}},
	})
	x.send(protocol.KindSubmit, &txn)
}

func (x *backlogTest) finishValidation() {
	close(x.validated)
	synctest.Wait()
}

func (x *backlogTest) wantAnswered(want ...uint64) {
	x.t.Helper()
	x.mu.Lock()
	defer x.mu.Unlock()
	if got := slices.Sorted(slices.Values(x.answered)); !slices.Equal(got, want) {
		x.t.Errorf("answered requests = %v, want %v", got, want)
	}
	x.answered = nil
}

func (x *backlogTest) wantSubmitted(want ...string) {
	x.t.Helper()
	x.mu.Lock()
	defer x.mu.Unlock()
	if !slices.Equal(x.submitted, want) {
		x.t.Errorf("submitted writes = %v, want %v", x.submitted, want)
	}
}

func TestOnlyLivenessRequestsOvertakeValidation(t *testing.T) {
	runBacklogTest(t, func(t *testing.T, x *backlogTest) {
		x.write("/before", nil)
		if x.ac.backlog.report != nil {
			t.Error("a write without validation has started a worker")
		}

		x.write(validatedPath, nil)
		x.write("/after", nil)
		x.write(validatedPath, nil)
		x.write("/last", nil)
		q := protocol.EncodeQuery(&tiers.Query{Path: "/"})
		queued := []uint64{
			x.send(protocol.KindFollow, &q), x.send(protocol.KindOpen, &protocol.Attach{}),
			x.send(protocol.KindAttach, &protocol.Attach{Session: 7}),
		}
		x.wantAnswered(x.send(protocol.KindPing), x.send(protocol.KindTouch, []int64{}),
			x.send(protocol.KindClock))
		x.wantSubmitted("/before")

		x.finishValidation()
		x.wantAnswered(queued...)
		x.wantSubmitted("/before", validatedPath, "/after", validatedPath, "/last")
		if x.ac.backlog.inUse() {
			t.Error("the backlog is still in use after the validation")
		}
	})
}

// ignoreWindow returns a function that queues a message for l's connection, which is written even if
// the peer confirms nothing.
func ignoreWindow(t *testing.T, l *protocol.Link) func(protocol.Message) {
	frames := make(chan []byte, 10_000)
	t.Cleanup(func() { close(frames) })
	go func() {
		for frame := range frames {
			_, _ = l.Conn().Write(frame) // the tests check what has arrived
		}
	}()
	return func(m protocol.Message) {
		frame, err := protocol.AppendMessage(nil, &m)
		if err != nil {
			t.Fatal(err)
		}
		frames <- frame
	}
}

// flood sends a write that is validated and then more than a backlog holds, and returns the paths.
func (x *backlogTest) flood() []string {
	paths, data := []string{validatedPath}, make([]byte, 32<<10)
	x.write(validatedPath, nil)
	for i := range x.ac.backlog.limit/len(data) + 2 {
		paths = append(paths, "/"+strconv.Itoa(i))
		x.write(paths[i+1], data)
	}
	return paths
}

func TestWindowKeepsBacklogFromFilling(t *testing.T) {
	runBacklogTest(t, func(_ *testing.T, x *backlogTest) {
		x.write(validatedPath, nil)
		x.validated <- struct{}{} // the next worker reuses the timer for progress reports
		synctest.Wait()
		paths := append([]string{validatedPath}, x.flood()...)
		time.Sleep(time.Minute) // longer than a window may stay full without progress
		x.wantAnswered(x.send(protocol.KindPing))
		x.finishValidation()
		x.wantSubmitted(paths...)
	})
}

func TestFullBacklogStopsReaderAndLosesNothing(t *testing.T) {
	runBacklogTest(t, func(_ *testing.T, x *backlogTest) {
		x.bypass = ignoreWindow(x.t, x.link)
		paths := x.flood()
		ping := x.send(protocol.KindPing)
		x.wantAnswered()
		x.finishValidation()
		x.wantAnswered(ping)
		x.wantSubmitted(paths...)
	})
}

func TestConnectionClosesDuringValidation(t *testing.T) {
	for name, c := range map[string]struct {
		close func(*backlogTest)
		want  []string
	}{
		"by the member": {
			func(x *backlogTest) { x.ac.link.Fail(net.ErrClosed) }, []string{validatedPath},
		},
		"with a full backlog": {func(x *backlogTest) {
			x.bypass = ignoreWindow(x.t, x.link)
			x.flood()
			x.ac.link.Fail(net.ErrClosed)
		}, []string{validatedPath}},
		"by the agent just now": {
			func(x *backlogTest) { x.link.Fail(net.ErrClosed) }, []string{validatedPath, "/queued"},
		},
		"by the agent long ago": {func(x *backlogTest) {
			x.link.Fail(net.ErrClosed)
			time.Sleep(2 * backlogReportInterval)
		}, []string{validatedPath}},
		"for a malformed frame": {func(x *backlogTest) {
			x.send(protocol.KindSubmit, "not a transaction")
			x.write("/discarded", nil)
		}, []string{validatedPath, "/queued"}},
	} {
		t.Run(name, func(t *testing.T) {
			runBacklogTest(t, func(t *testing.T, x *backlogTest) {
				x.write(validatedPath, nil)
				x.write("/queued", nil)
				c.close(x)
				synctest.Wait()
				if x.ac.leases == nil {
					t.Error("the sessions were detached before Submit returned")
				}
				x.finishValidation()
				x.wantSubmitted(c.want...)
				if x.ac.leases != nil {
					t.Error("the sessions are still attached after the validation")
				}
			})
		})
	}
}

// lockedThrottler queues a validated write, and blocks other calls as if it were validating that.
type lockedThrottler struct {
	*backlogTest
	Throttler
	queued tiers.Pending
}

func (l *lockedThrottler) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Path == validatedPath {
		return &l.queued
	}
	<-l.validated
	return l.backlogTest.Submit(ctx, txn)
}

func (*lockedThrottler) Throttles() bool        { return true }
func (l *lockedThrottler) Drop(tiers.SessionID) { <-l.validated }

func TestValidationOfThrottledWriteBlocksNeitherReaderNorSessionTable(t *testing.T) {
	runBacklogTest(t, func(t *testing.T, x *backlogTest) {
		const lost = 100
		throttler := &lockedThrottler{backlogTest: x}
		x.ac.tier = throttler
		x.ac.addAttachment(lost, attachment{ID: 7})
		x.write(validatedPath, nil)
		x.write("/next", nil)
		(&holder{ac: x.ac, number: lost, responded: true}).cut(tiers.ErrSessionExpired)
		x.wantAnswered(x.send(protocol.KindPing))

		x.finishValidation()
		x.wantAnswered(lost)
		x.wantSubmitted("/next")
		throttler.queued.Complete(tiers.Receipt{}, nil)
		if x.ac.backlog.inUse() {
			t.Error("the backlog is still in use after the throttled write")
		}
	})
}
