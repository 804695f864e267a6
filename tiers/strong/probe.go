package strong

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/wire"
)

// A leader probe carries the follower's diskSpace, the value true, its memory cap in bytes and a
// followerReport. One probe per pingInterval ends with a survey, which releases up to 0.5.0 neither
// send nor read. The response starts with the term in which the receiver leads, or 0, in 8 bytes.
// It continues with resourcesMarker, the reason why writes are rejected for lack of disk space, and
// the member and size of the lowest memory cap. compatprobe.go describes the format of release
// 0.3.0.
const resourcesMarker = 0

// encodeProbe returns the body of a leader probe.
func (el *elections) encodeProbe() []byte {
	b, err := wire.Marshal(new(el.space.report()), true, el.memory.budget.Own().Bytes,
		new(el.ownReport()))
	if s := el.placement.unsent.Swap(nil); s != nil && err == nil {
		b, err = wire.Append(b, s)
	}
	if err != nil { // encoding these values cannot fail
		return nil
	}
	return b
}

// handleProbe records the resources that a follower reports in a probe, and responds.
func (el *elections) handleProbe(body []byte) ([]byte, error) {
	var (
		space    diskSpace
		knowsCap bool
		capBytes int64
		report   followerReport
		measured survey
	)
	if len(body) > 0 {
		if err := wire.Unmarshal(body, &space, &knowsCap, &capBytes, &report, &measured); err != nil {
			return nil, fmt.Errorf("malformed disk space report: %w", err)
		}
		el.space.handleReport(space)
		el.followers.record(space.Member, report)
		el.placement.record(space.Member, &measured)
		el.memory.handleReport(membudget.Cap{Member: space.Member, Bytes: capBytes})
	}
	var term uint64
	if el.raft.State() == raft.Leader {
		term = el.raft.CurrentTerm()
	}
	b := binary.BigEndian.AppendUint64(nil, term)
	if !knowsCap {
		return el.appendOldRefusal(b), nil
	}
	lowest := el.memory.budget.Cluster()
	return wire.Append(
		append(b, resourcesMarker), el.space.refusalReason(), lowest.Member, lowest.Bytes)
}

// adoptResources applies the part of the leader's response to a probe that follows the term.
func (el *elections) adoptResources(b []byte) {
	var (
		refusal string
		lowest  membudget.Cap
	)
	if len(b) == 0 || b[0] != resourcesMarker {
		refusal = string(b) // from release 0.3.0
	} else if err := wire.Unmarshal(b[1:], &refusal, &lowest.Member, &lowest.Bytes); err != nil {
		el.log.Debug("ignoring a malformed response to a leader probe", "err", err)
		return
	}
	el.space.setRefusal(refusal)
	el.memory.adopt(lowest)
}
