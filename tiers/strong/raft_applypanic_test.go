package strong

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// delayedOutput is a log output that takes some time for each write.
type delayedOutput struct {
	bytes.Buffer
	delay time.Duration
}

func (o *delayedOutput) Write(b []byte) (int, error) {
	<-time.After(o.delay)
	return o.Buffer.Write(b)
}

func panics(f func()) (panicked bool) {
	defer func() { panicked = recover() != nil }()
	f()
	return false
}

func TestApplyPanicLogsIndexAndContinues(t *testing.T) {
	const index = snapshotOfDirWithLog + 1
	entry := func(index uint64, e *tree.Entry) *raft.Log {
		return &raft.Log{Index: index, Data: tree.AppendEntry(nil, e)}
	}
	faulty := entry(index, &tree.Entry{Level: tree.NewestLevel, Settings: []byte("faulty")})
	left, err := storage.Salvage(dirWithLog(t, faulty))
	if err != nil {
		t.Fatal(err)
	}
	applyBatch := func(neighbors uint64) func(*testing.T, *slog.Logger) {
		return func(t *testing.T, log *slog.Logger) {
			// The member is not bootstrapped, so Raft applies nothing concurrently.
			c := tunedCluster(t, 1, func(c *Config) {
				c.Logger = log
				c.OnSettings = func([]byte) { panic("a bug") }
			})
			var batch []*raft.Log
			for i := index - neighbors; i <= index+neighbors; i++ {
				batch = append(batch, entry(i, new(tree.Entry)))
			}
			batch[neighbors] = faulty
			c.members[0].tier.fsm.ApplyBatch(batch)
		}
	}
	for name, apply := range map[string]func(*testing.T, *slog.Logger){
		"single entry": applyBatch(0),
		"long batch":   applyBatch(decodeAhead / 2),
		"nil decoder": func(_ *testing.T, log *slog.Logger) {
			(&fsm{engine: &engine{log: log}}).decode(nil, faulty)
		},
		"recovery with a nil tree": func(_ *testing.T, log *slog.Logger) {
			(&recovery{LastIndex: index - 1, log: log}).replayLog(left)
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				out := &delayedOutput{delay: time.Millisecond}
				logs := logqueue.Open(slog.New(
					slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelError})))
				defer logs.Close(t.Context())
				if !panics(func() { apply(t, logs.Logger) }) {
					t.Error("the call returned, want the panic to continue")
				}
				if !strings.Contains(out.String(), "index=11") {
					t.Errorf("log at the time of the panic = %q, want index=11", out)
				}
			})
		})
	}
}
