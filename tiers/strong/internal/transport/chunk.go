package transport

import (
	"slices"

	"github.com/hashicorp/raft"
)

// hashicorp/raft puts a fixed number of entries in a request regardless of their size, and records
// no progress until the whole request is acknowledged. On a slow network, a large request could
// time out and restart forever. Entries are therefore sent in chunks that are acknowledged
// separately.
const (
	// largeMessage is the size in bytes from which a request can take many round trips to send.
	largeMessage = 256 << 10
	// chunkBytes limits the entry data in one request. A larger entry is sent by itself.
	chunkBytes = 4 << 20
	// chunkEntries is the maximum number of log entries in a request that is enlarged to help a
	// lagging follower catch up.
	chunkEntries = 2048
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
		size += len(x.Data)
		if size > chunkBytes && i > 0 {
			return i
		}
	}
	return len(xs)
}

// pipelineChunk is like chunk, but ends a small request before a large entry, so that its entries
// do not wait for that transfer.
func pipelineChunk(xs []*raft.Log) int {
	n := slices.IndexFunc(xs, func(x *raft.Log) bool { return len(x.Data) >= largeMessage })
	if n > 0 && dataSize(xs[:n]) < largeMessage {
		return n
	}
	return chunk(xs)
}

func dataSize(xs []*raft.Log) (size int) {
	for _, x := range xs {
		size += len(x.Data)
	}
	return size
}

// restOf returns the request for the entries of req that follow the first n.
func restOf(req *raft.AppendEntriesRequest, n int) raft.AppendEntriesRequest {
	rest := *req
	last := req.Entries[n-1]
	rest.PrevLogEntry, rest.PrevLogTerm, rest.Entries = last.Index, last.Term, req.Entries[n:]
	return rest
}

// readAhead returns a new slice with xs and the log entries that follow it, up to the size of one
// chunk.
func (t *Transport) readAhead(xs []*raft.Log) []*raft.Log {
	size := dataSize(xs)
	xs = slices.Clone(xs)
	for last := t.c.LastIndex(); xs[len(xs)-1].Index < last && len(xs) < chunkEntries; {
		x := new(raft.Log)
		if size >= chunkBytes || t.c.Log.GetLog(xs[len(xs)-1].Index+1, x) != nil || t.c.Gone(x) {
			break
		}
		xs, size = append(xs, x), size+len(x.Data)
	}
	return xs
}
