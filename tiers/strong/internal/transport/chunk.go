package transport

import "github.com/hashicorp/raft"

// hashicorp/raft puts a fixed number of entries in a request regardless of their size, and records
// no progress until the whole request is acknowledged. On a slow network, a large request could
// time out and restart forever. Entries are therefore sent in chunks that are acknowledged
// separately.
const (
	// chunkBytes limits the entry data in one request. A larger entry is sent by itself.
	chunkBytes = 4 << 20
	// chunkEntries is the maximum number of log entries in a request that is enlarged to help a
	// lagging follower catch up.
	chunkEntries = 256
	// heldBytes is the approximate limit on log data that a member reads into memory at once, to
	// send it to a lagging follower or to apply it.
	heldBytes = 256 << 20
)

// EntriesAtOnce returns the value for raft.Config.MaxAppendEntries that keeps memory use bounded
// when transactions have up to maxTxn bytes.
func EntriesAtOnce(maxTxn int) int { return min(max(8, heldBytes/max(maxTxn, 1)), 64) }

// chunk returns how many of the log entries xs fit in one AppendEntries request. The result is at
// least 1 unless xs is empty.
func chunk(xs []*raft.Log) int {
	size := 0
	for i, x := range xs {
		if size += len(x.Data); size > chunkBytes && i > 0 {
			return i
		}
	}
	return len(xs)
}

// restOf returns the request for the entries of req that follow the first n.
func restOf(req *raft.AppendEntriesRequest, n int) raft.AppendEntriesRequest {
	rest := *req
	last := req.Entries[n-1]
	rest.PrevLogEntry, rest.PrevLogTerm, rest.Entries = last.Index, last.Term, req.Entries[n:]
	return rest
}

// fill appends more log entries to a request that has reached Raft's entry limit but is still
// small, so that a lagging follower catches up faster.
func (t *Transport) fill(req *raft.AppendEntriesRequest) {
	n := len(req.Entries)
	if n < t.c.EntriesAtOnce || t.c.Log == nil {
		return
	}
	size := 0
	for _, x := range req.Entries {
		size += len(x.Data)
	}
	next, last := req.Entries[n-1].Index+1, t.c.LastIndex()
	for ; next <= last && n < chunkEntries && size < chunkBytes; next++ {
		x := new(raft.Log)
		// An entry from a later term means that this member is no longer the leader.
		if t.c.Log.GetLog(next, x) != nil || t.c.Gone(x) || x.Term > req.Term {
			return
		}
		req.Entries = append(req.Entries, x)
		n, size = n+1, size+len(x.Data)
	}
}
