package eventual

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

func TestConditionalRestoreOverwritesOnlyTheStateThatWasSeen(t *testing.T) {
	for name, c := range map[string]struct {
		mode    tiers.CreateMode
		before  string // the action before the caller reads the znode
		after   string // the action between that read and the restore
		wantErr error
	}{
		"unchanged":     {},
		"still missing": {before: "delete"},
		"created":       {before: "delete", after: "create", wantErr: tiers.ErrBadVersion},
		"updated":       {after: "update", wantErr: tiers.ErrBadVersion},
		"new ACL":       {after: "setACL", wantErr: tiers.ErrBadVersion},
		"deleted":       {after: "delete", wantErr: tiers.ErrBadVersion},
		"ephemeral":     {mode: tiers.Ephemeral, wantErr: tiers.ErrEphemeral},
	} {
		t.Run(name, func(t *testing.T) {
			s := newReplicaSet(t, 2, c.mode, nil)
			a, b := s.replicas[0], s.replicas[1]
			s.start(a)
			if c.before != "" {
				s.act(a, c.before, "")
			}
			seen := a.stat(t, contestedPath)
			if c.after != "" {
				s.act(a, c.after, "changed")
			}
			want := s.state(a)
			if c.wantErr == nil {
				want = "saved"
			}
			saved := &Imported{Path: contestedPath, Data: []byte("saved"), ACL: tiers.OpenACL}
			if err := a.tier.Importer().RestoreIf(saved, seen); !errors.Is(err, c.wantErr) {
				t.Errorf("RestoreIf = %v, want %v", err, c.wantErr)
			}
			s.collect(a)
			for _, p := range s.pushes {
				s.receive(b, []*crdt.Record{p.record}, nil)
			}
			if got := s.agreedState(); got != want {
				t.Errorf("the znode is %q, want %q", got, want)
			}
		})
	}
}

func TestConditionalRestoreReplacesZnodeOfEndedSession(t *testing.T) {
	s := newReplicaSet(t, 1, tiers.Ephemeral, registerWithoutQuorum())
	m := s.replicas[0]
	s.start(m)
	s.register.lives[ownerSession] = LifeEnded
	saved := &Imported{Path: contestedPath, Data: []byte("saved"), ACL: tiers.OpenACL}
	if err := m.tier.Importer().RestoreIf(saved, tiers.Stat{}); err != nil || s.state(m) != "saved" {
		t.Errorf("RestoreIf = %v and left %q, want the saved data", err, s.state(m))
	}
}
