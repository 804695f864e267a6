package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

const kindSessions clusterquery.Kind[sessionQuery, sessionReply] = "sessions"

var errCannotList = errors.New(
	"list the sessions: this server is an agent, or cannot reach a voter: send the request to a member")

// Sessions serves /v1/sessions. Call Init before use.
//
// A listing takes two steps. First each member lists the sessions that it hosts. One of the members
// that responded then lists, from its replica, the registered sessions of all other members. Each
// session is thus counted once, whichever members are down.
type Sessions struct {
	queries *clusterquery.Service
	entry   atomic.Pointer[apptier.Entry] // nil before Start
}

// Init registers the handler for the queries of members.
func (s *Sessions) Init(queries *clusterquery.Service) {
	s.queries = queries
	clusterquery.Handle(queries, kindSessions, s.respond)
}

// Start supplies the node.
func (s *Sessions) Start(node tiers.Provider) {
	s.entry.Store(apptier.EntryOf(node.Tier()))
}

// directory returns nil unless this process runs a member.
func (s *Sessions) directory() sessioninfo.Directory {
	if e := s.entry.Load(); e != nil && e.Sessions != nil {
		return e.Sessions()
	}
	return nil
}

// ServeHTTP serves /v1/sessions. parseSessionQuery describes the parameters.
func (s *Sessions) ServeHTTP(w http.ResponseWriter, r *http.Request) { serveResult(w, r, s.search) }

func (s *Sessions) search(r *http.Request) (api.SessionList, error) {
	q, err := parseSessionQuery(r.URL.Query())
	if err != nil {
		return api.SessionList{}, err
	}
	if s.entry.Load() == nil {
		return api.SessionList{}, errNoCluster
	}
	list, err := s.list(r.Context(), identitiesOf(r), q)
	if err == nil && list.Coverage.Scope != clusterquery.ScopeCluster {
		err = errCannotList
	}
	return list, err
}

// list returns the sessions of the cluster that match q. On an agent, it returns none.
func (s *Sessions) list(
	ctx context.Context, caller []tiers.Identity, q sessionQuery,
) (api.SessionList, error) {
	hosted, err := clusterquery.Ask(ctx, s.queries, kindSessions,
		clusterquery.Query[sessionQuery]{Args: q, Caller: caller})
	if err != nil {
		return api.SessionList{}, err
	}
	list := api.SessionList{Sessions: []api.Session{}, Coverage: hosted.Coverage}
	var substitute string // the member that lists the remaining sessions; preferably a voter
	for _, r := range hosted.Replies {
		addSessions(&list, &r.Value)
		if substitute == "" || r.Value.Votes {
			substitute = r.Member
		}
	}
	if substitute != "" && (len(q.IDs) == 0 || list.Count < len(q.IDs)) {
		q.Except = hosted.Coverage.Members
		rest, err := clusterquery.Ask(ctx, s.queries, kindSessions,
			clusterquery.Query[sessionQuery]{Args: q, Caller: caller, Members: []string{substitute}})
		if err != nil {
			return api.SessionList{}, err
		}
		for _, r := range rest.Replies {
			addSessions(&list, &r.Value)
		}
		if len(rest.Replies) == 0 {
			list.Coverage.Members = slices.DeleteFunc(list.Coverage.Members,
				func(name string) bool { return name == substitute })
			list.Coverage.Missing = append(list.Coverage.Missing, rest.Coverage.Missing...)
			slices.SortFunc(list.Coverage.Missing, func(a, b clusterquery.Missing) int {
				return cmp.Compare(a.Member, b.Member)
			})
		}
	}
	sortSessions(&list, q.Limit)
	if d := s.directory(); d != nil && !q.ClientsOnly {
		if _, votes := d.Member(); votes {
			applyHeartbeats(list.Sessions, d.Heard)
		}
	}
	return list, nil
}

// applyHeartbeats lowers the silence of each session for which heard returns a later heartbeat than
// its host has reported. The host can miss the renewals at other members.
func applyHeartbeats(sessions []api.Session, heard func(tiers.SessionID) time.Time) {
	for i := range sessions {
		s := &sessions[i]
		id, err := api.ParseSessionID(s.ID)
		if err != nil || heard(id).IsZero() {
			continue
		}
		if silent := max(time.Since(heard(id)).Milliseconds(), 0); s.SilentMS == nil || silent < *s.SilentMS {
			s.SilentMS = &silent
		}
	}
}

func addSessions(list *api.SessionList, r *sessionReply) {
	list.Sessions, list.Count = append(list.Sessions, r.Sessions...), list.Count+r.Count
}

// sortSessions sorts a list by ID, and truncates it. Of a session that two members have listed
// because it is moving, it keeps the entry with the latest heartbeat.
func sortSessions(list *api.SessionList, limit int) {
	silence := func(s *api.Session) uint64 { return uint64(*cmp.Or(s.SilentMS, new(int64(-1)))) }
	slices.SortFunc(list.Sessions, func(a, b api.Session) int {
		return cmp.Or(cmp.Compare(len(a.ID), len(b.ID)), cmp.Compare(a.ID, b.ID),
			cmp.Compare(silence(&a), silence(&b)))
	})
	listed := len(list.Sessions)
	unique := slices.CompactFunc(list.Sessions, func(a, b api.Session) bool { return a.ID == b.ID })
	list.Sessions, list.Count = unique[:min(len(unique), limit)], list.Count-(listed-len(unique))
}

// Expired implements SessionMetrics.Expired.
func (s *Sessions) Expired() (total int64, isMember bool) {
	if d := s.directory(); d != nil {
		return d.Expired(), true
	}
	return 0, false
}
