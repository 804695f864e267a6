package routing

import (
	"context"
	"encoding/json"
	"fmt"
	"net"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/strongops"
	"github.com/strata-coord/strata/tiers"
)

// moveRequest asks a member to confirm one step of moving znodes to another tier. It is the
// JSON request of peerrpc.MethodMove, and is harmless if it is repeated or arrives late.
type moveRequest struct {
	// Preview, if set, makes the request a dry run of that move, and the fields after Bytes are
	// ignored. The member changes nothing. It reports its hidden znodes and recent traffic at
	// the affected paths, and whether its disk has space for Bytes more bytes.
	Preview *Move  `json:"preview,omitempty"`
	Bytes   uint64 `json:"bytes,omitempty"`

	// Revision is the revision of the settings that the member must have applied and persisted.
	Revision uint64 `json:"revision,omitempty"`
	// Await is a version vector of the eventual tier. The member responds only once it has those
	// updates on disk.
	Await []vectorEntry `json:"await,omitempty"`
	// Adopt tells the member to make the sessions that it hosts take ownership of their ephemeral
	// znodes, which the move has copied to the eventual tier.
	Adopt bool `json:"adopt,omitempty"`
}

// moveReply is the JSON response to a moveRequest.
type moveReply struct {
	Member string `json:"member"`
	// Live is the number of eventual records at the moving paths. In a dry run, it is the number of
	// hidden znodes in the destination.
	Live  int           `json:"live"`
	Known []vectorEntry `json:"known,omitempty"`
	// Checksum covers the eventual znodes at the moving paths. It is set only for a move back.
	Checksum uint64 `json:"checksum,omitempty"`
	// Obstacle and Traffic are set only for a dry run. Obstacle is why this member prevents the
	// move, if it does. Traffic is the recent client use of the moving paths, or nil if the member
	// records none.
	Obstacle string            `json:"obstacle,omitempty"`
	Traffic  *strongops.Report `json:"traffic,omitempty"`
}

type vectorEntry struct {
	Member      string `json:"member"`
	Incarnation uint64 `json:"incarnation"`
	Seq         uint64 `json:"seq"`
}

func encodeVector(v crdt.Vector) (entries []vectorEntry) {
	for o, seq := range v {
		entries = append(entries, vectorEntry{o.Name, o.Incarnation, seq})
	}
	return entries
}

func decodeVector(entries []vectorEntry) crdt.Vector {
	v := make(crdt.Vector, len(entries))
	for _, e := range entries {
		v[crdt.Origin{Name: e.Member, Incarnation: e.Incarnation}] = e.Seq
	}
	return v
}

// HandleMove serves peerrpc.MethodMove.
func (r *Rerouter) HandleMove(ctx context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var call moveRequest
	if err := json.Unmarshal(body, &call); err != nil {
		return nil, fmt.Errorf("malformed move request: %w", err)
	}
	reply, err := r.confirmLocal(ctx, &call)
	if err != nil {
		return nil, err
	}
	return json.Marshal(reply)
}

// confirmFunc is Rerouter.confirm or Rerouter.confirmWithRetry.
type confirmFunc func(context.Context, *moveRequest) ([]moveReply, error)

// confirm sends one step of a move to all members. It returns tiers.ErrUnavailable unless all of
// them complete it.
func (r *Rerouter) confirm(ctx context.Context, call *moveRequest) ([]moveReply, error) {
	return callAll(ctx, r, peerrpc.MethodMove, call, r.confirmLocal)
}

// confirmWithRetry repeats confirm until it succeeds, leadership is lost or ctx is done.
func (r *Rerouter) confirmWithRetry(ctx context.Context, call *moveRequest) ([]moveReply, error) {
	return repeat(ctx, r, func() ([]moveReply, error) { return r.confirm(ctx, call) })
}

func (r *Rerouter) confirmLocal(ctx context.Context, call *moveRequest) (moveReply, error) {
	reply, importer := moveReply{Member: r.self}, r.table.importer
	if m := call.Preview; m != nil {
		_, destination := r.stores(m)
		reply.Live = destination.count(m)
		if err := importer.CheckSpace(call.Bytes); err != nil {
			reply.Obstacle = err.Error()
		}
		if r.traffic != nil && !m.Back {
			reply.Traffic = r.traffic.Report(m.touches)
		}
		return reply, nil
	}
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	r.table.sessions.RegisterOwners() // awaitClosed waits for the results
	if err := r.awaitClosed(ctx, call.Revision); err != nil {
		return reply, err
	}
	// Wait until reads that were dispatched under the previous routes have completed and set their
	// watches, so that those watches can be transferred too.
	if err := tiers.Sync(ctx, r.raft, "/"); err != nil {
		return reply, err
	}
	s := r.agreement.Current()
	if s.Revision != call.Revision || s.Move == nil {
		return reply, errSuperseded
	}
	if s.switched() {
		r.table.transferWatches(s.Move, false)
	}
	if err := importer.Await(ctx, decodeVector(call.Await)); err != nil {
		return reply, err
	}
	if s.Move.Back {
		r.table.sessions.StartLeases()
		reply.Checksum = importer.Checksum(s.Move.has)
	} else if call.Adopt {
		r.table.sessions.OpenRegistered(ctx)
	}
	// Count the znodes before reading the version vector, so that the vector includes every
	// deletion that the count reflects.
	reply.Live = importer.Count(s.Move.has)
	reply.Known = encodeVector(importer.Known())
	return reply, nil
}
