package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Habit names an inefficient access pattern.
type Habit string

// These are the access patterns that an Adviser detects.
const (
	Polling      Habit = "polling"       // repeatedly reading a znode without a watch
	ReadingAll   Habit = "reading-all"   // repeatedly reading every child of a znode
	Reconnecting Habit = "reconnecting"  // reconnecting frequently
	Failing      Habit = "failing"       // repeating a request that fails
	IdleWrites   Habit = "idle-writes"   // writing a value that is unchanged
	LargeValues  Habit = "large-values"  // using large values, which every member keeps in memory
	WideParents  Habit = "wide-parents"  // listing a znode with very many children
	Storms       Habit = "storms"        // many clients connecting at the same time
	OpenSessions Habit = "open-sessions" // disconnecting without closing the session
	// BlindClaims is the pattern in which a client fails to create an ephemeral znode because it
	// exists, and continues without checking which session owns it.
	BlindClaims Habit = "blind-claims"
	OneLock     Habit = "one-lock" // many clients contending for a single lock
	Refused     Habit = "refused"  // sending a write that the path's route does not support
)

// remedies holds the recommended fix for each access pattern.
var remedies = map[Habit]string{
	Polling:      "Set a watch, and read the znode again only when the watch fires. Use DataWatch in kazoo, CuratorCache in Curator or config.Bind in Go.",
	ReadingAll:   "Use a watch-based cache, which reads only the children that change: TreeCache in kazoo, CuratorCache in Curator or discovery.Follow in Go.",
	Reconnecting: "Open one client at startup and reuse it. If the application already does so, check its log for the cause of the disconnects.",
	Failing:      "The client keeps retrying a request that fails. Check its log for the cause, and add backoff between retries.",
	IdleWrites:   "Skip the write if the value is unchanged. Every write is persisted by a quorum and triggers all watches on the znode.",
	LargeValues:  "Store large data elsewhere and keep only a reference in the znode. Strata's own clients split large values into chunks.",
	WideParents:  "Spread the children over several parent znodes. Every change makes all watching clients reread the entire list.",
	Storms:       "Find out why many connections close together, for example a proxy timeout or a simultaneous restart. Add random jitter before reconnecting.",
	OpenSessions: "Close the client before the application exits: stop() and close() in kazoo, close() in Curator, Close in Go. An abandoned session keeps its locks and service instances until it times out.",
	BlindClaims:  "Check the znode's ephemeralOwner. If it belongs to the client's previous session, the znode disappears when that session expires, so delete and recreate it.",
	OneLock:      "Use one lock per resource, such as /locks/orders-17, so that clients wait only for others that need the same resource.",
	Refused:      "The route of this path does not support the request, so retries cannot succeed. For an eventual route, \"strata status\" at a member prints the command that moves the directory to the strong tier.",
}

// Finding reports an inefficient access pattern and the clients that show it.
type Finding struct {
	Habit Habit  `json:"habit"`
	Path  string `json:"path,omitempty"`
	// Clients names up to three of the clients, and ClientCount is their total number.
	Clients     []string `json:"clients"`
	ClientCount int      `json:"client_count"`
	// Who identifies the clients that the Clients field names, in the same order, in a form that
	// can be used to set a rate limit on them.
	Who      []Who `json:"who"`
	Requests int64 `json:"requests"` // the number of requests involved
	// Last is when the pattern was last observed.
	Last   time.Time `json:"last"`
	What   string    `json:"what"`
	Advice string    `json:"advice"`
	// Member is the member that has detected the pattern. Only a report of all members sets it.
	Member string `json:"member,omitempty"`
}

// Who identifies a client by its address and tag, either of which may be empty.
type Who struct {
	Client string `json:"client,omitempty"` // the client's IP address
	Tag    string `json:"tag,omitempty"`
	// Agent names the agent that forwarded the client's requests. Client is then the address of the
	// agent or its relay, and Session identifies a client that has no tag.
	Agent   string `json:"agent,omitempty"`
	Session string `json:"session,omitempty"`
}

const (
	// maxNamedClients is the number of clients that a Finding names.
	maxNamedClients = 3
	// minorClientRatio excludes a client from a Finding if the busiest client sent more than this
	// many times as many requests.
	minorClientRatio = 10
)

// finding is an inefficient access pattern of one client, before it is merged with those of other
// clients.
type finding struct {
	habit    Habit
	path     string
	who      *clientKey // nil if the pattern is not specific to a client
	last     time.Time  // when the pattern was last observed
	requests int64
	what     string // the description, without the client that is its subject
}

func (f *finding) client() string {
	if f.who == nil {
		return ""
	}
	return f.who.String()
}

// merge combines findings with the same pattern and path, and sorts them by descending request
// count.
func merge(all []finding) []Finding {
	type key struct {
		habit Habit
		path  string
	}
	merged, worst := make(map[key]*Finding), make(map[key]int64)

	// The busiest client of each group comes first. It supplies the description, and the count
	// with which the other clients are compared.
	slices.SortFunc(all, func(a, b finding) int {
		return cmp.Or(cmp.Compare(b.requests, a.requests), strings.Compare(a.client(), b.client()),
			strings.Compare(a.path, b.path))
	})
	var order []key
	for _, f := range all {
		k := key{f.habit, f.path}
		m := merged[k]
		if m == nil {
			m = &Finding{Habit: f.habit, Path: f.path, What: f.what, Advice: remedies[f.habit]}
			merged[k], worst[k] = m, f.requests
			order = append(order, k)
		}
		m.Requests += f.requests
		if f.last.After(m.Last) {
			m.Last = f.last
		}
		if f.who == nil || f.requests*minorClientRatio < worst[k] {
			continue
		}
		m.ClientCount++
		if len(m.Clients) < maxNamedClients {
			m.Clients = append(m.Clients, f.client())
			m.Who = append(m.Who, f.who.known())
		}
	}

	out := make([]Finding, 0, len(order))
	for _, k := range order {
		m := merged[k]
		m.What = m.subject() + m.What
		out = append(out, *m)
	}
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(b.Requests, a.Requests) })
	return out
}

// subject returns the names of the clients as the start of the Finding's description.
func (f *Finding) subject() string {
	switch f.ClientCount {
	case 0:
		return ""
	case 1:
		return f.Clients[0] + " "
	case 2:
		return f.Clients[0] + " (and likewise " + f.Clients[1] + ") "
	}
	return fmt.Sprintf("%s (and likewise %d other clients) ", f.Clients[0], f.ClientCount-1)
}

// formatDuration formats d in whole seconds for a description.
func formatDuration(d time.Duration) string {
	if d < time.Second {
		return "a second"
	}
	return d.Round(time.Second).String()
}
