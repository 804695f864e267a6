package disk

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// sink writes one snapshot. One that a leader sends is checked as it comes.
type sink struct {
	raft.SnapshotSink
	store *Snapshots
	index uint64 // of its last entry
	own   bool   // it is of this member's tree
	check *verifier
}

// inspection checks what is written to it, in a goroutine that end waits for.
type verifier struct {
	w      *io.PipeWriter
	result chan error
}

func newVerifier(check func(io.Reader) error) *verifier {
	r, w := io.Pipe()
	x := &verifier{w, make(chan error, 1)}
	go func() {
		err := check(r)
		r.CloseWithError(err)
		x.result <- err
	}()
	return x
}

// end returns what was wrong. cause ends the stream; nil: it is complete.
func (x *verifier) end(cause error) error {
	if x == nil {
		return nil
	}
	x.w.CloseWithError(cause)
	return <-x.result
}

func (s *sink) Write(b []byte) (n int, err error) {
	if !s.own && s.check == nil && s.store.c.Check != nil {
		s.check = newVerifier(s.store.c.Check)
	}
	wrote := 0
	err = s.store.c.Disk.DoSized(OfSnapshot, len(b), false, func(f *Flight) error {
		k, err := s.SnapshotSink.Write(b)
		if s.store.c.Disk.Land(f) {
			wrote = k
		}
		return err
	})
	if err == nil && s.check != nil {
		if _, err := s.check.w.Write(b); err != nil {
			return 0, fmt.Errorf("strong: the leader sends a damaged snapshot: %w", err)
		}
	}
	return wrote, err
}

// Close makes the snapshot valid, unless it is damaged, or a newer one was installed meanwhile:
// raft would take the older one for the last.
func (s *sink) Close() error {
	check := s.check
	s.check = nil
	if err := check.end(nil); err != nil {
		return errors.Join(
			fmt.Errorf("strong: the leader sends a damaged snapshot: %w", err), s.Cancel(),
		)
	}
	metas, err := s.store.List()
	if err != nil {
		return errors.Join(fmt.Errorf("list the snapshots: %w", err), s.Cancel())
	}
	for _, m := range metas {
		if m.Index > s.index {
			return errors.Join(
				fmt.Errorf("strong: snapshot %s is there, and newer than %s", m.ID, s.ID()),
				s.Cancel(),
			)
		}
	}
	return s.store.c.Disk.Do(OfSnapshot, false, func(*Flight) error {
		err := s.SnapshotSink.Close()
		switch {
		case err != nil:
			return err
		case s.own:
			s.store.reap()
		default:
			s.store.setUnrestored(s.ID())
		}
		return nil
	})
}

var errCancelled = errors.New("the snapshot was given up")

// Cancel removes the unfinished snapshot.
func (s *sink) Cancel() error {
	check := s.check
	s.check = nil
	_ = check.end(errCancelled)
	return s.store.c.Disk.Do(
		OfSnapshot, false, func(*Flight) error { return s.SnapshotSink.Cancel() },
	)
}

// Own says that a snapshot, which Create has begun, is of this member's tree. It is not checked.
func Own(s raft.SnapshotSink) {
	if own, ok := s.(*sink); ok {
		own.own = true
	}
}
