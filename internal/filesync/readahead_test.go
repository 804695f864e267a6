package filesync_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/tiers"
)

// manyValues is a tier with more values than one batch holds, and a Syncer that has rendered them.
type manyValues struct {
	*fixture

	syncer     *filesync.Syncer
	reads      int
	beforeRead func() // if not nil, it is called before each read
}

const valueCount = 1100

func (m *manyValues) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	m.reads++
	if m.beforeRead != nil {
		m.beforeRead()
	}
	return m.Tier.Read(ctx, q)
}

func syncManyValues(t *testing.T) *manyValues {
	m := &manyValues{fixture: newFixture(t)}
	for i := range valueCount {
		m.put(fmt.Sprintf("/hosts/%d", i), "a")
	}
	source := filepath.Join(t.TempDir(), "template")
	const text = `{{ range children "/hosts" }}{{ value (print "/hosts/" .) }}{{ end }}`
	err := os.WriteFile(source, []byte(text), 0o600)
	if err == nil {
		m.syncer, err = filesync.New(filesync.Config{
			Tree: tree{m}, Targets: []filesync.Target{{Template: source, File: m.file("out")}},
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	m.pass()
	return m
}

// pass returns the file's content after one pass.
func (m *manyValues) pass() string {
	m.t.Helper()
	m.reads = 0
	if _, err := m.syncer.Sync(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	text, err := os.ReadFile(m.file("out"))
	if err != nil {
		m.t.Fatal(err)
	}
	return string(text)
}

func TestLaterPassReadsInBatches(t *testing.T) {
	const maxReads = 10
	m := syncManyValues(t)
	m.put("/hosts/0", "b")
	m.put("/hosts/new", "c")
	if got, want := m.pass(), "b"+strings.Repeat("a", valueCount-1)+"c"; got != want {
		t.Errorf("file = %q, want %q", got, want)
	}
	if m.reads > maxReads {
		t.Errorf("the pass sent %d reads, want at most %d", m.reads, maxReads)
	}
}

func TestBatchesDoNotMixReleases(t *testing.T) {
	const changed = 100 // enough to be in both batches
	m := syncManyValues(t)
	for n, value := range []string{"b", "c", "d", "e", "f"} {
		var release tiers.Txn
		for i := range changed {
			release.Ops = append(release.Ops, tiers.Op{Kind: tiers.OpSetData,
				Path: fmt.Sprintf("/hosts/%d", i), Data: []byte(value), Version: tiers.AnyVersion})
		}
		m.beforeRead = func() {
			if m.reads != n+1 {
				return
			}
			if _, err := tiers.Do(t.Context(), m.Tier, release); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Count(m.pass(), value); got != 0 && got != changed {
			t.Errorf("release before read %d: the file has %d of its %d values", n+1, got, changed)
		}
	}
}
