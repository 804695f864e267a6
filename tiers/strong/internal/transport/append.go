package transport

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/retry"
)

// AppendEntries sends a message in chunks. In the end args has the entries that were answered: raft
// goes on behind them.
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
			args.Entries = all[:done] // raft meets what is wrong with its next message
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

// deliver sends one message. One with entries is tried until it arrives, as long as this member
// leads and the other one belongs to the cluster.
//
// Raft waits ever longer after each failure, up to 10 s, and can't be woken: a member that was away
// for a minute would get nothing for seconds after its return, and the cluster would stand still if
// another one left meanwhile. Here the pause is bounded.
func (t *Transport) deliver(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	// Raft sends heartbeats from another goroutine, with a bounded pause.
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

// check refuses to send what only stands for an entry that is gone.
func (t *Transport) check(xs []*raft.Log) error {
	for _, x := range xs {
		if t.c.Gone(x) {
			return fmt.Errorf("strong: entry %d is gone", x.Index)
		}
	}
	return nil
}
