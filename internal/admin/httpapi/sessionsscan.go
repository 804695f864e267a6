package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxEphemerals limits the paths that are listed for each session, and maxEphemeralsByID does
	// so for a session that was selected by its ID.
	maxEphemerals, maxEphemeralsByID = 10, 10_000
	// maxPathBytes limits the total length of the paths in a member's reply.
	maxPathBytes = 1 << 20
)

// sessionReply is one member's part of a listing.
type sessionReply struct {
	Sessions []api.Session `json:"sessions"` // the matches with the lowest IDs
	Count    int           `json:"count"`
	Votes    bool          `json:"votes"`
}

// respond handles a query for sessions. A process without a member has none.
func (s *Sessions) respond(
	ctx context.Context, caller []tiers.Identity, q sessionQuery,
) (sessionReply, error) {
	d := s.directory()
	if d == nil {
		return sessionReply{}, nil
	}
	if err := d.Err(); err != nil {
		return sessionReply{}, err
	}
	scan := sessionScan{
		query: q, directory: d, tier: tiers.As(d.Tier(), caller...), pathBytes: maxPathBytes,
		directories: make(map[string]bool),
	}
	return scan.run(sideband.ForClient(ctx))
}

// sessionScan evaluates one query at a member.
type sessionScan struct {
	query       sessionQuery
	directory   sessioninfo.Directory
	tier        tiers.Tier      // has the caller's permissions
	directories map[string]bool // caches the results of readable for parents
	pathBytes   int             // the remainder of maxPathBytes
}

func (s *sessionScan) run(ctx context.Context) (reply sessionReply, err error) {
	q := &s.query
	ids := slices.Compact(slices.Sorted(slices.Values(q.IDs[:min(len(q.IDs), maxSessionIDs)])))
	if len(ids) == 0 {
		ids = s.directory.IDs()
	}
	self, votes := s.directory.Member()
	matches := q.matcher(self)
	reply.Votes = votes
	for _, id := range ids {
		if err := ctxerr.Of(ctx); err != nil {
			return sessionReply{}, err
		}
		info, found := s.directory.Lookup(id)
		if !found || !matches(&info) ||
			q.Path != "" && len(s.visible(ctx, s.directory.Ephemerals(id), 1)) == 0 {
			continue
		}
		reply.Count++
		if len(reply.Sessions) < min(q.Limit, maxSessionIDs) {
			reply.Sessions = append(reply.Sessions, s.describe(ctx, id, &info, votes || info.Member == self))
		}
	}
	return reply, nil
}

// describe returns the entry of a session. Any member can renew a session, and then informs the
// voters and the host. informed is set at those.
func (s *sessionScan) describe(
	ctx context.Context, id tiers.SessionID, info *sessioninfo.Session, informed bool,
) api.Session {
	x := api.Session{
		ID: id.String(), Description: info.Description, Member: info.Member,
		TimeoutMS: info.Timeout.Milliseconds(), Ephemerals: []string{}, Ending: info.Ending,
	}
	if s.query.ClientsOnly {
		return x
	}
	heard := info.Heard
	if informed && s.directory.Heard(id).After(heard) {
		heard = s.directory.Heard(id)
	}
	if !heard.IsZero() {
		x.SilentMS = new(max(time.Since(heard).Milliseconds(), 0))
	}
	if info.Watches != sessioninfo.UnknownWatches {
		x.Watches = new(info.Watches)
	}
	owned, limit := s.directory.Ephemerals(id), maxEphemerals
	if len(s.query.IDs) > 0 {
		limit = maxEphemeralsByID
	}
	x.EphemeralCount = len(owned)
	for _, path := range s.visible(ctx, owned, limit) {
		if len(path) <= s.pathBytes {
			x.Ephemerals, s.pathBytes = append(x.Ephemerals, path), s.pathBytes-len(path)
		}
	}
	return x
}

// visible returns up to limit of the paths that match the query and that the caller may read.
func (s *sessionScan) visible(ctx context.Context, paths []string, limit int) (some []string) {
	for _, path := range paths {
		if len(some) == limit || ctx.Err() != nil {
			break
		}
		if (s.query.Path == "" || tiers.AtOrBelow(path, s.query.Path)) && s.readable(ctx, path) {
			some = append(some, path)
		}
	}
	return some
}

// readable reports whether the caller may read a znode and all its ancestors. Any error counts
// as a denial.
func (s *sessionScan) readable(ctx context.Context, path string) bool {
	if path != "/" {
		parent := tiers.ParentPath(path)
		allowed, cached := s.directories[parent]
		if !cached {
			allowed = s.readable(ctx, parent)
			s.directories[parent] = allowed
		}
		if !allowed {
			return false
		}
	}
	_, err := s.tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, Prefix: true})
	return err == nil
}
