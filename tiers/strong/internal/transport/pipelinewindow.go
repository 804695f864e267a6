package transport

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

const (
	// baseRequests is the window of AppendEntries requests on a local network. Further entries
	// accumulate, so that the follower stores them together.
	baseRequests = 2
	// slowWrite is the disk time from which the leader does extra work to save a follower a write.
	slowWrite = 50 * time.Millisecond
)

// Link describes a follower according to its recent probes. Unknown values are 0.
type Link struct {
	RoundTrip    time.Duration // the minimum recent round trip
	SlowestWrite time.Duration // the longest recent disk write, including one in progress
}

// follower holds the operations on a pipeline's follower that need the Transport.
type follower struct {
	link func() Link
	// readAhead returns the request with the stored entries that follow it. It may be nil.
	readAhead func(raft.AppendEntriesRequest) raft.AppendEntriesRequest
	// sendAside sends a request on another connection, and does not block. It may be nil.
	sendAside func(*raft.AppendEntriesRequest)
}

func (t *Transport) follower(s raft.Server) follower {
	return follower{
		link: func() Link {
			if t.c.Link == nil {
				return Link{}
			}
			return t.c.Link(s.ID)
		},
		readAhead: func(req raft.AppendEntriesRequest) raft.AppendEntriesRequest {
			longer := req
			longer.Entries = t.readAhead(req.Entries)
			if t.check(&longer) != nil {
				return req
			}
			return longer
		},
		sendAside: func(req *raft.AppendEntriesRequest) { t.work.Go(func() { t.SendOnce(s, req) }) },
	}
}

// diskTime estimates how long a follower takes to store one request.
//
// A follower handles the requests of a pipeline one after another, with one fsync each. Seen from
// the leader, it starts on a request one round trip after that was sent, or at the previous
// response if that is later, and finishes at the response. A transfer or a retransmission also
// delays a response, so each sample is limited to the slowest write that the follower reports. That
// report alone would not do, because one latency spike determines it for half a minute.
type diskTime struct {
	average      time.Duration // exponentially weighted; valid if measured is set
	measured     bool
	lastResponse time.Time
}

// spent returns how long the follower's disk has worked on m, the oldest request in flight.
func (d *diskTime) spent(m message, link Link, now time.Time) time.Duration {
	if len(m.req.Entries) == 0 {
		return 0
	}
	return max(0, min(now.Sub(m.at)-link.RoundTrip, now.Sub(d.lastResponse), link.SlowestWrite))
}

// observe records the response to m.
func (d *diskTime) observe(m message, link Link, now time.Time) {
	switch sample := d.spent(m, link, now); {
	case len(m.req.Entries) == 0 || m.merged: // the follower had nothing to write
	case d.measured:
		d.average += (sample - d.average) / 4
	default:
		d.average, d.measured = sample, true
	}
	d.lastResponse = now
}

// flow returns the current window of the pipeline.
func (p *pipeline) flow() window.Flow {
	link := p.follower.link()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.flowFor(link)
}

// flowFor returns the window for the given link. A write that is still in progress shrinks it too.
// The caller must hold p.mu.
func (p *pipeline) flowFor(link Link) window.Flow {
	f := window.Flow{Base: baseRequests, RoundTrip: link.RoundTrip, Disk: link.SlowestWrite}
	if p.disk.measured {
		f.Disk = p.disk.average
	}
	if len(p.sent) > 0 {
		f.Disk = max(f.Disk, p.disk.spent(p.sent[0], link, time.Now()))
	}
	return f
}

// enlarged returns req, extended by the entries that follow it if the follower's disk is slow. The
// request may have waited for a whole write, and each further one would cost another.
func (p *pipeline) enlarged(req *raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	if len(req.Entries) == 0 || p.follower.readAhead == nil || p.flow().Disk < slowWrite {
		return *req
	}
	return p.follower.readAhead(*req)
}

// maxLag returns the number of unsent entries above which the pipeline must be closed. A follower
// with a slow disk is better served by one request at a time as soon as the entries of one write
// exceed a request, because a second request would only wait for its disk.
func (p *pipeline) maxLag() uint64 {
	if p.flow().Disk >= slowWrite {
		return 0
	}
	return maxPipelineLag
}

// mergeQueued handles a disk that has become slow while the window was large. The requests in
// flight cannot be recalled, and 30 of them would occupy a disk with fsyncs of 1 s for half a
// minute. mergeQueued therefore sends their entries again, as one request on another connection.
// The follower stores them with one write, and the queued requests become duplicates that need
// none. Raft permits duplicates, and only the responses on the pipeline count toward a commit.
func (p *pipeline) mergeQueued() {
	if req := p.takeMerged(p.follower.link()); req != nil && p.follower.sendAside != nil {
		p.follower.sendAside(req)
	}
}

// takeMerged returns a request with the entries in flight, or nil if none is needed.
func (p *pipeline) takeMerged(link Link) *raft.AppendEntriesRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.flowFor(link)
	if p.failed || f.Disk < slowWrite || len(p.sent) <= f.Size()+1 ||
		slices.ContainsFunc(p.sent, func(m message) bool { return m.merged }) {
		return nil
	}
	req, size, n := *p.sent[0].req, 0, 0
	req.Entries = nil
	for _, m := range p.sent {
		// Repeating a large request would cost a slow link more than it saves the disk.
		if m.size >= largeMessage || size+m.size > chunkBytes ||
			len(m.req.Entries) > 0 && m.req.PrevLogEntry != lastIndex(&req) {
			break
		}
		req.Entries = append(req.Entries, m.req.Entries...)
		size += m.size
		n++
	}
	if n <= baseRequests {
		return nil
	}
	for i := 1; i < n; i++ { // the follower is already storing the first
		p.sent[i].merged = true
	}
	return &req
}
