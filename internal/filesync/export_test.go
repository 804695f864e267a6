package filesync

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// SetShutdownGrace replaces shutdownGrace.
func (s *Syncer) SetShutdownGrace(d time.Duration) { s.grace = d }

// SetTempDir replaces os.TempDir.
func (s *Syncer) SetTempDir(dir string) { s.tempDir = dir }

// Execute renders a local template without writing a file.
func (s *Syncer) Execute(ctx context.Context, text string) (string, error) {
	var out []byte
	err := s.values.Read(ctx, func(view tiers.Tier) (err error) {
		r := &renderer{ctx: ctx, tree: s.cfg.Tree, view: view, library: s.library,
			used:  make(map[dependency]struct{}),
			parts: make(map[tiers.Part]struct{}),
			acls:  make(map[string]aclState),
			reads: make(map[readKey]readResult)}
		out, err = r.execute("test", text, true)
		return err
	})
	return string(out), err
}

// FunctionNames returns the names of all functions that Strata adds to package template.
func (s *Syncer) FunctionNames() []string {
	r := &renderer{tree: s.cfg.Tree, library: s.library}
	everyName := strings.Join(slices.Collect(maps.Keys(s.library)), " ")
	return slices.Sorted(maps.Keys(r.functions(everyName, true)))
}
