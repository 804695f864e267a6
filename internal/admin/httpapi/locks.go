package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

const (
	// maxLocks limits the locks in a response, and maxClaimants limits the holders and the waiters
	// listed for each lock.
	maxLocks, maxClaimants = 100, 100
	// The result of a scan for all locks is cached for a second, or for ten times the duration of
	// the scan if that is longer.
	minSurveyTTL, surveyShare = time.Second, 10
	surveyTimeout             = 5 * time.Second // bounds the reads of one survey
	maxSurveys                = 5               // cached surveys of different paths
)

// Locks serves /v1/locks. Set Sessions and Clients before use.
type Locks struct {
	find     atomic.Pointer[ContenderFinder] // nil before Start
	Sessions *Sessions                       // describes the clients of all members
	// Clients describes the local clients if the members cannot be queried, as on an agent. It holds
	// nil without a ZooKeeper listener.
	Clients *atomic.Pointer[zkcompat.Server]

	queries    *clusterquery.Service // nil before Connect
	identities func(*http.Request) []tiers.Identity

	mu    sync.Mutex
	known map[scanKey]cachedScan // guarded by mu
}

// scanKey identifies the callers that may share a scan.
type scanKey struct {
	within      string // see ContenderFinder.within
	permissions string // see permissionKey
}

// lockSurvey is the result of a scan for locks. It includes the hidden ones, because that depends on
// the query; see selectFrom.
type lockSurvey struct {
	locks      []api.Lock
	visibility lockVisibility
	skipped    map[string]bool // see contenders.hidden
	// unreadableContenders counts the holders and waiters that are omitted, by the lock's path.
	unreadableContenders map[string]int
	note                 string
}

// cachedScan is the cached result of a scan for locks.
type cachedScan struct {
	lockSurvey
	err   error     // set if the survey failed
	until time.Time // expiry of the cache entry
}

func (l *Locks) Start(f ContenderFinder) { l.find.Store(&f) }

// ContenderFinder finds the znodes of lock holders and waiters.
type ContenderFinder struct {
	// within returns the subtree in which to look for locks that match a search text. If it is nil,
	// every search covers the whole tree.
	within func(like string) string
	at     func(ctx context.Context, within string) (*contenders, error)
}

// contenders is a set of ephemeral znodes that includes those of all lock holders and waiters.
type contenders struct {
	tier  tiers.Tier // serves the paths
	paths []string
	at    map[tiers.SessionID]string // the member of each session, if known
	note  string                     // describes omitted locks, if any
	// hidden has the znodes that were skipped because of their ACLs, whether or not they belong
	// to locks.
	hidden map[string]bool
}

// omitStaleRoutes removes the paths on the readonly routes that the member is too stale to read,
// and says so in the note. The locks on other routes can then still be listed during an outage.
func (c *contenders) omitStaleRoutes(ctx context.Context) {
	stale := make(map[time.Duration]bool) // by the staleness limit of the route
	before := len(c.paths)
	c.paths = slices.DeleteFunc(c.paths, func(path string) bool {
		route := c.tier.Contract(path)
		if route.Linearizable || !route.ReplicatedZxids {
			return false
		}
		if _, checked := stale[route.MaxStaleness]; !checked {
			_, err := c.tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, Prefix: true})
			stale[route.MaxStaleness] = errors.Is(err, tiers.ErrStale)
		}
		return stale[route.MaxStaleness]
	})
	if len(c.paths) < before {
		c.note = strings.TrimSpace(c.note + " The list omits the readonly routes for which this member's data is too stale. Query a member that has a quorum.")
	}
}

// MemberContenders returns a ContenderFinder for a member, which lists the ephemeral znodes of all
// sessions. It fails on a quarantined member, whose sessions appear to own no znodes.
func MemberContenders(node *coord.Node) ContenderFinder {
	return ContenderFinder{at: func(context.Context, string) (*contenders, error) {
		if s := node.Status(); s.Checksum != nil && s.Checksum.State == divergence.Diverged {
			return nil, fmt.Errorf("list the locks: %w", node.ReadyErr())
		}
		entry := apptier.EntryOf(node.Tier())
		if err := checkCaughtUp(entry, "list the locks"); err != nil {
			return nil, err
		}
		c := &contenders{tier: tally.Below(node.Tier()), at: make(map[tiers.SessionID]string)}
		list := node.SessionList()
		for i := range list {
			c.at[list[i].ID] = list[i].Member
			c.paths = append(c.paths, list[i].Ephemerals...)
		}
		return c, nil
	}}
}

// checkCaughtUp returns an error until a member has caught up after its start. Its tree may be empty
// until then, which would look like a cluster without locks.
func checkCaughtUp(e *apptier.Entry, operation string) error {
	if err := startErr(e); err != nil {
		return fmt.Errorf("%s: %w", operation, err)
	}
	return nil
}

// ServeHTTP serves /v1/locks?like=TEXT: the locks whose path contains TEXT, longest wait first.
func (l *Locks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	list, err := l.search(r, lockQuery{Like: r.URL.Query().Get("like"), Limit: maxLocks})
	if err != nil {
		httpjson.Error(w, httpjson.WithStatus(http.StatusServiceUnavailable, err))
		return
	}
	l.describeClaimants(r.Context(), &list)
	httpjson.Write(w, list)
}

// search returns the locks that match q and that the caller of r may read.
func (l *Locks) search(r *http.Request, q lockQuery) (api.LockList, error) {
	find := l.find.Load()
	if find == nil {
		return api.LockList{}, errNoCluster
	}
	if reply, ok := askVoter(l, r, kindLocks, q); ok && reply.Error != "" {
		return api.LockList{}, errors.New(reply.Error)
	} else if ok {
		return reply.List, nil
	}
	all, err := l.cachedSurvey(r.Context(), find, identitiesOf(r), q.Like)
	if find.within != nil && q.subtree() != "/" {
		all.note = "" // the agent has searched the whole subtree
	}
	return q.selectFrom(&all), err
}

// subtree returns the path that q names with a trailing slash, or else the root.
func (q lockQuery) subtree() string {
	if path, ok := strings.CutSuffix(q.Like, "/"); ok && tiers.ValidPath(path) {
		return path
	}
	return "/"
}

// selectFrom returns the part of a survey that matches q and is visible.
func (q lockQuery) selectFrom(all *lockSurvey) api.LockList {
	named, subtree := strings.TrimSuffix(q.Like, "/"), q.subtree()
	found := []api.Lock{}
	for i := range all.locks {
		if x := &all.locks[i]; strings.Contains(x.Path+"/", q.Like) && !all.visibility.hides(x.Path, named) {
			found = append(found, *x)
		}
	}

	hidden := countTopmost(all.visibility.unreadable, subtree)
	for path, n := range all.unreadableContenders {
		if tiers.AtOrBelow(cmp.Or(path, "/"), subtree) && !all.visibility.hides(path, named) {
			hidden += n
		}
	}
	return api.LockList{
		Locks: truncateLocks(found, q.Limit), Count: len(found), Note: all.note,
		Hidden: max(hidden, countTopmost(all.skipped, subtree)),
	}
}

// cachedSurvey returns the result of a recent scan for locks, or runs a new one. Concurrent callers
// with the same permissions share the result.
func (l *Locks) cachedSurvey(
	ctx context.Context, find *ContenderFinder, ids []tiers.Identity, like string,
) (lockSurvey, error) {
	key := scanKey{permissions: permissionKey(ids)}
	if find.within != nil {
		key.within = find.within(like)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	start := time.Now()
	maps.DeleteFunc(l.known, func(_ scanKey, s cachedScan) bool { return !start.Before(s.until) })
	if s, ok := l.known[key]; ok {
		return s.lockSurvey, s.err
	}
	if find.within != nil && len(l.known) == maxSurveys {
		return lockSurvey{}, errSurveys
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), surveyTimeout)
	defer cancel()
	var s cachedScan
	s.lockSurvey, s.err = l.survey(ctx, find, key.within, ids)
	now, ttl := time.Now(), minSurveyTTL
	if s.err == nil {
		ttl = max(ttl, surveyShare*now.Sub(start))
	}
	s.until = now.Add(ttl)
	if l.known == nil {
		l.known = make(map[scanKey]cachedScan)
	}
	l.known[key] = s
	return s.lockSurvey, s.err
}

var errSurveys = errors.New(
	"too many recent lock searches under different paths: retry in a minute")

func (l *Locks) survey(
	ctx context.Context, find *ContenderFinder, within string, caller []tiers.Identity,
) (lockSurvey, error) {
	candidates, err := find.at(ctx, within)
	if err != nil {
		return lockSurvey{}, err
	}
	candidates.omitStaleRoutes(ctx)

	tier := tiers.As(candidates.tier, caller...)
	found, err := surveyLocks(ctx, tier, slices.Values(candidates.paths))
	if err != nil {
		return lockSurvey{}, withoutPath("list the locks", err)
	}
	visibility, err := checkVisibility(ctx, tier, found)
	if err != nil {
		return lockSurvey{}, err
	}

	describe := func(list []lockClaimant) []api.Claimant {
		some := []api.Claimant{}
		for _, c := range list[:min(len(list), maxClaimants)] {
			some = append(some, api.Claimant{
				Since: c.Since, Session: c.Session.String(), Znode: c.Znode, Name: c.Name,
				Member: candidates.at[c.Session], Reads: c.Reads,
			})
		}
		return some
	}
	all := make([]api.Lock, 0, len(found))
	unreadable := make(map[string]int)
	for _, x := range found {
		if x.Hidden > 0 {
			unreadable[x.Path] += x.Hidden
		}
		if len(x.Holders)+len(x.Waiting) == 0 {
			continue
		}
		all = append(all, api.Lock{Path: x.Path, Holders: describe(x.Holders),
			HolderCount: len(x.Holders), Waiting: describe(x.Waiting), WaitingCount: len(x.Waiting)})
	}

	slices.SortStableFunc(all, compareLocks)
	return lockSurvey{
		locks: all, visibility: visibility, skipped: candidates.hidden,
		unreadableContenders: unreadable, note: candidates.note,
	}, nil
}
