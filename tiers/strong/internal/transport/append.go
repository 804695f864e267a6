package transport

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/retry"
)

// AppendEntries sends a request in chunks of limited size. On return, args.Entries holds the
// entries that the follower has acknowledged, so that Raft continues after them.
func (t *Transport) AppendEntries(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	if err := t.check(args.Entries); err != nil {
		return err
	}
	t.fill(args)
	all, rest := args.Entries, *args
	for done := 0; ; {
		n := chunk(rest.Entries)
		part, answer := rest, raft.AppendEntriesResponse{}
		part.Entries = rest.Entries[:n]
		err := t.deliver(id, target, &part, &answer)
		if done > 0 && (err != nil || !answer.Success && answer.Term <= args.Term) {
			args.Entries = all[:done] // Raft will see the failure on its next request
			return nil
		}
		*resp = answer
		done += n
		if err != nil || !answer.Success || done == len(all) {
			return err
		}
		if !t.c.Follows(id, args.Term) {
			args.Entries = all[:done]
			return nil
		}
		rest = restOf(&rest, n)
	}
}

// deliver sends one AppendEntries request. Unless it is a heartbeat, it is retried for as long as
// this member is the leader and the target is in the configuration.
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
	// Raft retries heartbeats itself, on a separate goroutine and with a short delay.
	heartbeat := args.PrevLogEntry == 0 && len(args.Entries) == 0
	backoff := retry.Backoff{Min: t.c.Pause / 16, Max: t.c.Pause, Jitter: retry.NoJitter}
	for {
		err := t.NetworkTransport.AppendEntries(id, t.target(id, target), args, resp)
		if err == nil || heartbeat || !t.c.Follows(id, args.Term) {
			return err
		}
		timer := time.NewTimer(backoff.Next())
		select {
		case <-timer.C:
		case <-t.closed:
			timer.Stop()
			return err
		}
	}
}

// check returns an error if any of xs is a placeholder for a missing entry, which must never be
// sent.
func (t *Transport) check(xs []*raft.Log) error {
	for _, x := range xs {
		if t.c.Gone(x) {
			return fmt.Errorf("strong: log entry %d is no longer available", x.Index)
		}
	}
	return nil
}
