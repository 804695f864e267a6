package httpapi

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/httpjson"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic/tally"
	"github.com/strata-coord/strata/zkcompat"
)

const (
	// shownLocks is how many locks are told, and shownClaimants who holds or awaits one.
	shownLocks, shownClaimants = 100, 100
	// A survey stays for a second, and for ten times as long as it took: many who look cost little.
	surveyStays, surveyShare = time.Second, 10
	surveyTimeout            = 5 * time.Second // how long it waits for the cluster
	maxSurveys               = 5               // below different paths
)

// Locks tells over HTTP who holds and who awaits which lock, at the admin listener. That is there
// before the cluster is.
type Locks struct {
	find    atomic.Pointer[ContenderFinder]  // nil until begin, then constant
	Clients *atomic.Pointer[zkcompat.Server] // that of front

	mu    sync.Mutex
	known map[string]surveyed // by ContenderFinder.within; guarded by mu
}

// surveyed is what a survey has found.
type surveyed struct {
	LockList
	err   error     // why nothing is known
	until time.Time // when it is too old
}

func (l *Locks) Start(f ContenderFinder) { l.find.Store(&f) }

// ContenderFinder looks for the znodes of those who hold locks, or wait for them.
type ContenderFinder struct {
	// within returns the path below which it looks for locks like that; nil: it always finds all.
	within func(like string) string
	at     func(ctx context.Context, within string) (*contenders, error)
}

// contenders are ephemeral znodes; others than contenders may be among them.
type contenders struct {
	tier  tiers.Tier // has them
	paths []string
	at    map[tiers.SessionID]string // the members of their sessions, as far as that is known
	note  string                     // which ones are missing; empty: none
	// hidden counts the unreadable znodes, contenders or not, if that is known before the survey.
	hidden int
}

// MemberContenders returns how a member finds contenders.
func MemberContenders(node *coord.Node) ContenderFinder {
	return ContenderFinder{at: func(context.Context, string) (*contenders, error) {
		c := &contenders{tier: tally.Below(node.Tier()), at: make(map[tiers.SessionID]string)}
		list := node.SessionList()
		for i := range list {
			c.at[list[i].ID] = list[i].Member
			c.paths = append(c.paths, list[i].Ephemerals...)
		}
		return c, nil
	}}
}

// LockList is the answer of /v1/locks.
type LockList struct {
	Locks []lockState `json:"locks"`
	Count int         `json:"count"`          // of all that were found
	Note  string      `json:"note,omitempty"` // which locks this process can't tell of
	// Hidden is the number of unreadable znodes. The search text does not filter it, because that
	// would reveal their paths.
	Hidden int `json:"hidden,omitempty"`
}

// lockState is a lock as /v1/locks tells it.
type lockState struct {
	Path string `json:"path"`
	// Holders and Waiting are at most 100 each, and the counts have all. The next one comes first.
	Holders      []claimant `json:"holders"`
	HolderCount  int        `json:"holder_count"`
	Waiting      []claimant `json:"waiting"`
	WaitingCount int        `json:"waiting_count"`
}

// claimant is who holds a lock or waits for it.
type claimant struct {
	Since   time.Time `json:"since"` // when it asked for the lock
	Session string    `json:"session"`
	Znode   string    `json:"znode"`
	Name    string    `json:"name,omitempty"`   // what its znode says
	Member  string    `json:"member,omitempty"` // to which its client is connected
	// Of clients that are connected here:
	Client   string `json:"client,omitempty"` // address
	Identity string `json:"identity,omitempty"`
	Tag      string `json:"tag,omitempty"`
	Reads    bool   `json:"reads,omitempty"` // it shares the lock with other readers
}

// ServeHTTP answers /v1/locks?like=TEXT with the locks whose path has the text. Those come first
// for which somebody has waited longest.
func (l *Locks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	like := r.URL.Query().Get("like")
	all, err := l.cachedSurvey(r.Context(), like)
	if err != nil {
		httpjson.Error(w, httpjson.WithStatus(http.StatusServiceUnavailable, err))
		return
	}
	found := []lockState{}
	for i := range all.Locks {
		if strings.Contains(all.Locks[i].Path+"/", like) {
			found = append(found, all.Locks[i])
		}
	}
	httpjson.Write(w, LockList{found[:min(len(found), shownLocks)], len(found),
		all.Note, all.Hidden})
}

// cachedSurvey returns the locks as they were a moment ago. All who ask meanwhile get the same answer.
func (l *Locks) cachedSurvey(ctx context.Context, like string) (LockList, error) {
	find := l.find.Load()
	if find == nil {
		return LockList{}, errNoCluster
	}
	within := ""
	if find.within != nil {
		within = find.within(like)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	begun := time.Now()
	maps.DeleteFunc(l.known, func(_ string, s surveyed) bool { return !begun.Before(s.until) })
	if s, ok := l.known[within]; ok {
		return s.LockList, s.err
	}
	if len(l.known) == maxSurveys {
		return LockList{}, errSurveys
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), surveyTimeout)
	defer cancel()
	var s surveyed
	s.LockList, s.err = l.survey(ctx, find, within)
	now, stays := time.Now(), surveyStays
	if s.err == nil {
		stays = max(stays, surveyShare*now.Sub(begun))
	}
	s.until = now.Add(stays)
	if l.known == nil {
		l.known = make(map[string]surveyed)
	}
	l.known[within] = s
	return s.LockList, s.err
}

var errSurveys = errors.New("locks were just looked for below many paths: try again in a minute")

func (l *Locks) survey(
	ctx context.Context, find *ContenderFinder, within string,
) (LockList, error) {
	there, err := find.at(ctx, within)
	if err != nil {
		return LockList{}, err
	}
	found, err := lock.Survey(ctx, there.tier, slices.Values(there.paths))
	if err != nil {
		return LockList{}, err
	}
	found, hidden, err := filterReadableLocks(ctx, there.tier, found)
	if err != nil {
		return LockList{}, err
	}
	var clients map[tiers.SessionID]zkcompat.Client
	if s := l.Clients.Load(); s != nil {
		clients = s.Clients()
	}
	tell := func(list []lock.Claimant) []claimant {
		some := []claimant{}
		for _, c := range list[:min(len(list), shownClaimants)] {
			x := claimant{Since: c.Since, Session: c.Session.String(), Znode: c.Znode, Name: c.Name,
				Member: there.at[c.Session], Reads: c.Reads}
			if who, here := clients[c.Session]; here {
				x.Client, x.Identity, x.Tag = who.Address.String(), who.Identity, who.Tag
			}
			some = append(some, x)
		}
		return some
	}
	all := make([]lockState, 0, len(found))
	for _, x := range found {
		hidden += x.Hidden
		if len(x.Holders)+len(x.Waiting) == 0 {
			continue
		}
		all = append(all, lockState{Path: x.Path, Holders: tell(x.Holders),
			HolderCount: len(x.Holders), Waiting: tell(x.Waiting), WaitingCount: len(x.Waiting)})
	}
	slices.SortStableFunc(all, func(a, b lockState) int {
		if len(a.Waiting) == 0 || len(b.Waiting) == 0 {
			return cmp.Compare(len(b.Waiting), len(a.Waiting))
		}
		return a.Waiting[0].Since.Compare(b.Waiting[0].Since)
	})
	return LockList{all, len(all), there.note, max(hidden, there.hidden)}, nil
}
