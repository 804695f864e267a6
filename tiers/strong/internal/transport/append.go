package transport

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/retry"
)

var errDeposed = errors.New("this member is no longer the leader of the request's term")

// AppendEntries implements raft.Transport. Raft calls it for heartbeats, and in a loop for a
// follower that is not up to date. It does not modify args.
//
// Raft's requests have few entries and wait for each other. AppendEntries therefore extends a full
// request with the entries that follow it, and completes Raft's next requests from the follower's
// acknowledgement without sending them. Large requests are sent in chunks.
func (t *Transport) AppendEntries(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	if isHeartbeat(args) { // Raft retries heartbeats itself, after a short delay
		return t.NetworkTransport.AppendEntries(id, t.target(id, target), args, resp)
	}
	if err := t.check(args); err != nil {
		return err
	}

	req := *args
	if match, ok := t.followers.match(id, args.Term); ok && len(req.Entries) > 0 {
		if match >= lastIndex(&req) {
			*resp = raft.AppendEntriesResponse{Term: args.Term, LastLog: match, Success: true}
			return nil
		}
		if match > req.PrevLogEntry {
			req = restOf(&req, int(match-req.PrevLogEntry))
		}
		if len(args.Entries) >= t.c.EntriesAtOnce {
			req.Entries = t.readAhead(req.Entries)
			if err := t.check(&req); err != nil {
				return err
			}
		}
	}

	for {
		part, n := req, chunk(req.Entries)
		part.Entries = req.Entries[:n]
		*resp = raft.AppendEntriesResponse{}
		if err := t.deliver(id, target, &part, resp); err != nil || !resp.Success {
			t.followers.forget(id, args.Term)
			return err
		}
		t.followers.acknowledged(id, args.Term, lastIndex(&part))
		if lastIndex(&part) >= lastIndex(args) {
			return nil
		}
		if !t.c.Follows(id, args.Term) {
			return errDeposed
		}
		req = restOf(&req, n)
	}
}

// deliver sends one AppendEntries request, and retries it for as long as this member is the leader
// and the target is in the configuration.
//
// hashicorp/raft's own backoff grows to 10 s and cannot be interrupted. A member that was down for
// a minute would receive nothing for seconds after it returned, and the cluster would lose its
// quorum if another member failed during that time. The backoff here is limited to Config.Pause.
func (t *Transport) deliver(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	backoff := retry.Backoff{Min: t.c.Pause / 16, Max: t.c.Pause, Jitter: retry.NoJitter}
	for {
		done := t.followers.begin(id, args.Term, args.PrevLogEntry, false)
		err := t.NetworkTransport.AppendEntries(id, t.target(id, target), args, resp)
		done(err == nil)
		switch {
		case err == nil && !resp.Success && !resp.NoRetryBackoff && resp.Term == args.Term:
			// The follower failed to store the entries. Raft must see that, but not back off.
			resp.NoRetryBackoff = t.sleep(t.c.Pause)
			return nil
		case err == nil || !t.c.Follows(id, args.Term) || !t.sleep(backoff.Next()):
			return err
		}
	}
}

// SendOnce sends a request outside Raft's replication, and ignores the outcome. To the follower,
// Raft's own request for the same entries is then a duplicate that needs no write.
func (t *Transport) SendOnce(to raft.Server, req *raft.AppendEntriesRequest) {
	if t.check(req) == nil {
		_ = t.NetworkTransport.AppendEntries(to.ID, t.target(to.ID, to.Address), req,
			new(raft.AppendEntriesResponse))
	}
}

// sleep waits for d, and returns false if the transport is closed first.
func (t *Transport) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-t.closed:
		return false
	}
}

// InstallSnapshot implements raft.Transport. The log entries that follow the snapshot count as
// needed from the start of the transfer; see Needed.
func (t *Transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if t.c.Term() != args.Term {
		return errDeposed
	}
	done := t.followers.begin(id, args.Term, args.LastLogIndex, true)
	err := t.NetworkTransport.InstallSnapshot(id, t.target(id, target), args, resp, data)
	ok := err == nil && resp.Success
	done(ok)
	if ok {
		t.followers.acknowledged(id, args.Term, args.LastLogIndex)
	}
	return err
}

// check returns an error if req must not be sent. It must be called after the request's entries
// were read from the log.
//
// Raft's replication goroutines outlive their term. They can read a log that the next leader has
// partly rewritten, and would then send new entries after an old predecessor. The log changes only
// after the term does, so an unchanged term proves that the request is consistent.
func (t *Transport) check(req *raft.AppendEntriesRequest) error {
	if t.c.Term() != req.Term {
		return errDeposed
	}
	for _, x := range req.Entries {
		if t.c.Gone(x) {
			return fmt.Errorf("strong: log entry %d is no longer available", x.Index)
		}
	}
	return nil
}

// isHeartbeat reports whether req only asserts its sender's leadership.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && len(req.Entries) == 0
}

// lastIndex returns the last log index that a follower matches if it accepts req.
func lastIndex(req *raft.AppendEntriesRequest) uint64 {
	return req.PrevLogEntry + uint64(len(req.Entries))
}
