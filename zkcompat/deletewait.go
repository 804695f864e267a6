package zkcompat

import (
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// valueReads tracks the getData and multiRead requests of an agent's connection until their replies
// have been written to the socket. output.mu guards it.
//
// A queue's consumer may pipeline the getData and the delete of an item. If the member applied the
// delete while the value was still on its way, a failover would lose the value, and the read could
// not be repeated. So at an agent, a transaction that deletes a znode waits until the connection's
// earlier reads of that znode's value have been sent. The requests after it wait too, so such a
// consumer needs one round trip for each item. See readAhead for a client that is still sending.
//
// A read that fails with ConnectionLoss has delivered no value either. At a ZooKeeper server, that
// error means that the connection is closed, whereas an agent closes it only once there is a
// quorum; see closeInterrupted. Until then, the connection's writes to the replicated tree fail.
type valueReads struct {
	unsent []*slot // the oldest first
	failed bool    // a read outside the replicated tree has failed with ConnectionLoss
}

var errValueLost = fmt.Errorf("%w: a delete was dropped, because an earlier read of its znode may have failed", errGracefulClose)

// trackValueRead records s, which has just been queued, if it reads a value at an agent. Callers
// hold mu.
func (o *output) trackValueRead(s *slot) {
	if !o.conn.srv.host.Agent {
		return
	}
	if s.op == jute.OpGetData || s.op == jute.OpMultiRead {
		v := &o.conn.lease.Load().values
		v.unsent = append(v.unsent, s)
	}
}

// finishValueReads forgets the reads whose replies the sender has taken. Callers hold mu, and no
// write is in progress.
func (o *output) finishValueReads() {
	if o.conn.lease.Load() == nil || o.dead != nil {
		return
	}
	a := o.conn.lease.Load()
	v := &a.values

	n := 0
	for ; n < len(v.unsent) && v.unsent[n].seq <= o.sent; n++ {
		if s := v.unsent[n]; s.lostConnection() {
			v.failed = v.failed || s.readsValueAt(func(path string) bool {
				return !o.conn.srv.contract(path).ReplicatedZxids
			})
			a.Pipeline.Fail(sideband.ErrWriteGap)
		}
	}
	if n == len(v.unsent) && cap(v.unsent) > keptSlots {
		v.unsent = nil // release the memory
	} else if n > 0 {
		v.unsent = slices.Delete(v.unsent, 0, n)
	}
}

// lastUnsentValue returns the seq of the latest unsent read of a value that ops delete, or 0 if
// there is none.
func (c *conn) lastUnsentValue(ops []tiers.Op) uint64 {
	if !c.srv.host.Agent {
		return 0
	}
	deleted := make(map[string]bool)
	for i := range ops {
		if ops[i].Kind == tiers.OpDelete {
			deleted[ops[i].Path] = true
		}
	}
	if len(deleted) == 0 {
		return 0
	}

	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	for _, s := range slices.Backward(c.lease.Load().values.unsent) {
		if s.readsValueAt(func(path string) bool { return deleted[path] }) {
			return s.seq
		}
	}
	return 0
}

// readsValueAt reports whether s, which is a getData or a multiRead, reads the value at a path that
// matches.
func (s *slot) readsValueAt(matches func(path string) bool) bool {
	for i := range s.parts {
		if p := &s.parts[i]; p.op == jute.OpGetData && matches(p.path) {
			return true
		}
	}
	return s.op == jute.OpGetData && matches(s.subject.path)
}

// awaitValues blocks until the value reads up to seq have been sent, or the connection starts to
// close. It returns valueReads.failed.
func (o *output) awaitValues(seq uint64) (failed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	v := &o.conn.lease.Load().values
	for o.dead == nil && !o.leaving && len(v.unsent) > 0 && v.unsent[0].seq <= seq {
		o.wait()
	}
	return v.failed
}

// deleteAfterValues submits a transaction once the value reads up to seq have been sent.
func (c *conn) deleteAfterValues(s *slot, ops []tiers.Op, seq uint64) error {
	return c.submitAfter(s, ops, func() error {
		// A failed pipeline does not stop writes to other trees, so only a reconnect can.
		if c.out.awaitValues(seq) && !c.srv.contract(rooted(ops[0].Path)).ReplicatedZxids {
			return errValueLost
		}
		return nil
	})
}

// hasUnsentReplicatedReply reports whether the reply queue has a request to the replicated tree.
func (c *conn) hasUnsentReplicatedReply() bool {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	return slices.ContainsFunc(c.out.slots, func(x *slot) bool {
		return x.subject.path != "" && c.srv.contract(x.subject.path).ReplicatedZxids
	})
}

// deleteAfterReplies submits a delete on an eventual route once the earlier replies have been sent.
//
// Curator replaces a registration by deleting it and, after the reply, creating it again. If an
// earlier request is waiting for a quorum, that reply is delayed or never sent. An immediate delete
// would leave a running instance unlisted meanwhile.
func (c *conn) deleteAfterReplies(s *slot, op tiers.Op) error {
	return c.submitAfter(s, []tiers.Op{op}, func() error {
		c.out.awaitReplies()
		return nil
	})
}

// submitAfter blocks the reader in wait, and then submits a transaction. It drops the transaction
// if wait fails or the connection closes.
func (c *conn) submitAfter(s *slot, ops []tiers.Op, wait func() error) error {
	return c.mayBlock(func() error {
		err := wait()
		if err == nil {
			err = c.closeReason()
		}
		if err == nil {
			return c.submit(s, ops...)
		}
		if s.ticket != nil {
			s.ticket.Done(time.Now(), 0)
		}
		return err
	})
}
