package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Traffic statistics name paths regardless of their ACLs, for any caller with the role that the
// route requires. The handlers of these queries therefore ignore the caller's identities.
const trafficQuery clusterquery.Kind[trafficArgs, trafficReply] = "traffic"

// maxAdviceBytes limits the encoded advice of one trafficReply.
const maxAdviceBytes = 512 << 10

type trafficArgs struct {
	Last time.Duration `json:"last"`
	Rows int           `json:"rows"` // 0 requests only the totals
}

type trafficReply struct {
	Now      time.Time        `json:"now"` // by the member's clock, like the times in Advice
	Snapshot *book.Snapshot   `json:"snapshot"`
	Advice   []advice.Finding `json:"advice"`
	// AgentClients is like trafficjson.Report.AgentClients, for the requests of this member.
	AgentClients map[string]string `json:"agent_clients,omitempty"`
	// ListenersOnly is set if the member does not record agents; see Traffic.ListenersOnly.
	ListenersOnly bool `json:"listeners_only,omitempty"`
}

// forwardedSink passes requests on to another sink, and can also record those that agents have
// forwarded separately; see Traffic.SeparateAgents.
type forwardedSink struct {
	traffic.Sink
	separate atomic.Pointer[recording] // nil unless the process has Role Auto
}

// recording holds the statistics of a set of requests.
type recording struct {
	recorder *book.Recorder
	advice   *advice.Live // feeds recorder
}

// Record implements traffic.Sink.
func (s *forwardedSink) Record(r *traffic.Request) {
	s.Sink.Record(r)
	if separate := s.separate.Load(); separate != nil && r.Agent != "" {
		separate.advice.Record(r)
	}
}

// SeparateAgents prepares s for an instance with Role Auto. Such an instance sends the requests of
// its own clients to a member like an agent, and that member records them again. To count each
// request once, the instance reports only the requests of agents to the cluster.
func (s *Traffic) SeparateAgents() {
	recorder := book.NewRecorder()
	s.forwarded.separate.CompareAndSwap(nil, &recording{recorder, advice.Beside(recorder)})
}

// Connect lets s query the members, and respond to their queries. It must be called before s serves
// requests.
func (s *Traffic) Connect(queries *clusterquery.Service) {
	s.queries = queries
	clusterquery.Handle(queries, trafficQuery, s.reply)
}

func (s *Traffic) reply(
	ctx context.Context, _ []tiers.Identity, args trafficArgs,
) (trafficReply, error) {
	from := s.forwarded.separate.Load()
	if from == nil || clusterquery.IsLocal(ctx) {
		from = &recording{s.Recorder, s.Advice}
	}
	reply := trafficReply{
		Now: time.Now(), Snapshot: from.recorder.Snapshot(args.Last, args.Rows > 0),
		ListenersOnly: s.ListenersOnly.Load(),
	}
	if args.Rows <= 0 {
		return reply, nil
	}
	rows, free := min(args.Rows, maxTableRows), maxAdviceBytes
	found := from.advice.Findings(args.Last, max(rows, minAdvice))
	for i := range found {
		if b, err := json.Marshal(&found[i]); err == nil && len(b) <= free {
			reply.Advice, free = append(reply.Advice, found[i]), free-len(b)
		}
	}
	reply.AgentClients = s.agentClients(from.recorder.Report(args.Last, rows).Sessions, reply.Advice)
	return reply, nil
}

// agentClients returns the client addresses of those sessions in rows and found that connect
// through an agent. The records of their requests have only the agent's address.
func (s *Traffic) agentClients(rows []book.Row, found []advice.Finding) map[string]string {
	if s.Sessions == nil {
		return nil
	}
	directory := s.Sessions.directory()
	if directory == nil {
		return nil
	}
	addresses := make(map[string]string)
	add := func(session string) {
		for _, id := range parseSessionID(session) {
			if info, ok := directory.Lookup(id); ok && info.Via() != "" && info.Client != "" {
				addresses[session] = info.Client
			}
		}
	}
	for i := range rows {
		add(rows[i].Name)
	}
	for i := range found {
		for _, who := range found[i].Who {
			add(who.Session)
		}
	}
	return addresses
}

// ServeClusterReport serves GET /v1/traffic/cluster, a summary of all members.
func (s *Traffic) ServeClusterReport(w http.ResponseWriter, r *http.Request) {
	serveResult(w, r, s.clusterReport)
}

func (s *Traffic) clusterReport(r *http.Request) (*trafficjson.Report, error) {
	args, err := parseReportQuery(r.URL.Query(), 0)
	if err != nil {
		return nil, err
	}
	at := time.Now()
	result, err := askMembers(r, s.queries, trafficQuery, args, 0)
	if err != nil {
		return nil, err
	}
	report := trafficjson.Report{
		At: at, Advice: []advice.Finding{}, Coverage: result.Coverage,
		AgentClients: make(map[string]string),
	}
	snapshots := make(map[string]*book.Snapshot)
	for _, reply := range result.Replies {
		snapshots[reply.Member] = cmp.Or(reply.Value.Snapshot, new(book.Snapshot))
		maps.Copy(report.AgentClients, reply.Value.AgentClients)
		for _, f := range reply.Value.Advice {
			f.Last = at.Add(f.Last.Sub(reply.Value.Now))
			f.Member = reply.Member
			report.Advice = append(report.Advice, f)
		}
		if reply.Value.ListenersOnly {
			report.Notes = append(report.Notes, listenersOnlyNote(reply.Member))
		}
	}
	report.Report = book.Merge(snapshots, at, args.Rows)
	if result.Coverage.Scope == clusterquery.ScopeCluster {
		report.Notes = append(report.Notes, "Reads that an agent serves from its cache do not load the members, and appear only in that agent's own report.")
	}
	slices.SortStableFunc(report.Advice, func(a, b advice.Finding) int {
		return cmp.Compare(b.Requests, a.Requests)
	})
	report.Advice = report.Advice[:min(len(report.Advice), max(args.Rows, minAdvice))]
	return &report, nil
}

// listenersOnlyNote explains Traffic.ListenersOnly for a member, or for this server if member is "".
func listenersOnlyNote(member string) string {
	who := "This server"
	if member != "" {
		who = "Member " + member
	}
	return who + " counts only the clients of its listeners, not agents or its own application: to count those, open its node with Server.OpenNode or Server.OpenAgent."
}

// askMembers sends a query on behalf of the client that sent r. It fails if no member replies, so
// that the result cannot be mistaken for that of an idle cluster.
func askMembers[A, R any](
	r *http.Request, queries *clusterquery.Service, kind clusterquery.Kind[A, R], args A,
	observe time.Duration,
) (clusterquery.Result[R], error) {
	result, err := clusterquery.Ask(r.Context(), queries, kind,
		clusterquery.Query[A]{Args: args, Caller: identitiesOf(r), Observe: observe})
	if err == nil && len(result.Replies) == 0 {
		err = fmt.Errorf("query the members for %s: %w: %s", kind, tiers.ErrUnavailable,
			strings.Join(result.Coverage.Lines(), " "))
	}
	return result, err
}
