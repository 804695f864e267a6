package tiers

import (
	"errors"
	"sync/atomic"
)

// Pipeline ensures that the applied writes of one session holder are a prefix of those that it
// submitted. A session table creates one for each [Lease]. Any stage that drops a write fails the
// pipeline first, and no write of a failed pipeline is sent to the leader. A write that is rejected
// for its content, for example with ErrBadVersion, does not fail the pipeline.
//
// Its methods are intended for tiers and session tables. They are safe for concurrent use, and a
// nil Pipeline never fails.
type Pipeline struct{ err atomic.Pointer[error] }

// Err returns the error with which the pipeline's writes must fail, or nil if they may proceed.
func (p *Pipeline) Err() error {
	if p != nil {
		if err := p.err.Load(); err != nil {
			return *err
		}
	}
	return nil
}

// Fail makes the writes that have not been sent yet fail with err. If err matches ErrUnavailable,
// the failure affects only the replicated tree, and lasts until Reset. Any other error means that
// the holder has lost the session, and is permanent.
func (p *Pipeline) Fail(err error) {
	if p != nil {
		p.replace(&err)
	}
}

// Reset ends a failure that is not permanent. All earlier writes must have completed.
func (p *Pipeline) Reset() {
	if p.Err() != nil {
		p.replace(nil)
	}
}

// replace stores err, unless the pipeline has failed permanently.
func (p *Pipeline) replace(err *error) {
	for {
		old := p.err.Load()
		if old != nil && !errors.Is(*old, ErrUnavailable) || p.err.CompareAndSwap(old, err) {
			return
		}
	}
}
