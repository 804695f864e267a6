package disk

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// sink is a raft.SnapshotSink whose writes are monitored. It verifies a snapshot from the leader
// while it is being received.
type sink struct {
	raft.SnapshotSink
	store *Snapshots
	index uint64 // index of the snapshot's last entry
	own   bool   // the snapshot was taken locally and needs no verification
	check *verifier
}

// verifier checks the snapshot data written to w on a separate goroutine, which end joins.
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

// end closes the stream and returns the result of the verification. cause is nil if the stream is
// complete, and otherwise the reason for aborting it.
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
			return 0, fmt.Errorf("strong: corrupt snapshot from the leader: %w", err)
		}
	}
	return wrote, err
}

// Close commits the snapshot. It cancels the snapshot instead if it is corrupt, or if a newer
// snapshot was installed in the meantime, because Raft would treat the older one as the latest.
func (s *sink) Close() error {
	check := s.check
	s.check = nil
	if err := check.end(nil); err != nil {
		return errors.Join(
			fmt.Errorf("strong: corrupt snapshot from the leader: %w", err), s.Cancel(),
		)
	}
	metas, err := s.store.List()
	if err != nil {
		return errors.Join(fmt.Errorf("list the snapshots: %w", err), s.Cancel())
	}
	for _, m := range metas {
		if m.Index > s.index {
			return errors.Join(
				fmt.Errorf("strong: existing snapshot %s is newer than %s", m.ID, s.ID()),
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

var errCancelled = errors.New("snapshot was canceled")

// Cancel removes the unfinished snapshot.
func (s *sink) Cancel() error {
	check := s.check
	s.check = nil
	_ = check.end(errCancelled)
	return s.store.c.Disk.Do(
		OfSnapshot, false, func(*Flight) error { return s.SnapshotSink.Cancel() },
	)
}

// Own marks a sink returned by Snapshots.Create as writing a snapshot that this member took itself.
// Unlike one received from the leader, it is not verified while it is written.
func Own(s raft.SnapshotSink) {
	if own, ok := s.(*sink); ok {
		own.own = true
	}
}
