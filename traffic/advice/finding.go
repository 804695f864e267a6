package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Habit is something that clients do.
type Habit string

// The habits that are found.
const (
	Polling      Habit = "polling"       // reads the same again and again, without a watch
	ReadingAll   Habit = "reading-all"   // reads all children, again and again
	Reconnecting Habit = "reconnecting"  // connects all the time
	Failing      Habit = "failing"       // repeats what fails
	IdleWrites   Habit = "idle-writes"   // writes what is there already
	LargeValues  Habit = "large-values"  // of which every member keeps a copy in memory
	WideParents  Habit = "wide-parents"  // lists very many children
	Storms       Habit = "storms"        // very many clients connect at once
	OpenSessions Habit = "open-sessions" // leaves sessions behind, in place of closing them
	// BlindClaims: wants to create an ephemeral, and does not look whose it is if it is there.
	BlindClaims Habit = "blind-claims"
	OneLock     Habit = "one-lock" // takes turns with all others at one lock
)

// todo says what to do about a habit.
var todo = map[Habit]string{
	Polling: "Set a watch, and read the znode again only when the watch fires. Use DataWatch in " +
		"kazoo, CuratorCache in Curator or config.Bind in Go.",
	ReadingAll: "Use a watch-based cache, which reads only the children that change: TreeCache " +
		"in kazoo, CuratorCache in Curator or discovery.Follow in Go.",
	Reconnecting: "Open one client at startup and reuse it. If the application already does so, " +
		"check its log for the cause of the disconnects.",
	Failing: "The client keeps retrying a request that fails. Check its log for the cause, and " +
		"add backoff between retries.",
	IdleWrites: "Skip the write if the value is unchanged. Every write is persisted by a quorum " +
		"and triggers all watches on the znode.",
	LargeValues: "Store large data elsewhere and keep only a reference in the znode. Strata's " +
		"own clients split large values into chunks.",
	WideParents: "Spread the children over several parent znodes. Every change makes all " +
		"watching clients reread the entire list.",
	Storms: "Find out why many connections close together, for example a proxy timeout or a " +
		"simultaneous restart. Add random jitter before reconnecting.",
	OpenSessions: "Close the client before the application exits: stop() and close() in kazoo, " +
		"close() in Curator, Close in Go. An abandoned session keeps its locks and service " +
		"instances until it times out.",
	BlindClaims: "Check the znode's ephemeralOwner. If it belongs to the client's previous " +
		"session, the znode disappears when that session expires, so delete and recreate it.",
	OneLock: "Use one lock per resource, such as /locks/orders-17, so that clients wait only " +
		"for others that need the same resource.",
}

// Finding is a habit of some clients.
type Finding struct {
	Habit Habit  `json:"habit"`
	Path  string `json:"path,omitempty"`
	// Clients are some of those who do it, at most three, of so many.
	Clients     []string `json:"clients"`
	ClientCount int      `json:"client_count"`
	// Who are the same as Clients, in the same order, as limits want to know them.
	Who      []Who `json:"who"`
	Requests int64 `json:"requests"` // that it took
	// Last is when there was a sign of it last.
	Last   time.Time `json:"last"`
	What   string    `json:"what"`
	Advice string    `json:"advice"`
}

// Who is a client: what is known of it.
type Who struct {
	Client string `json:"client,omitempty"` // its address
	Tag    string `json:"tag,omitempty"`
}

const (
	// mostNamed is how many clients a finding names.
	mostNamed = 3
	// muchLess is the part of the worst one's requests below which a client is not to blame.
	muchLess = 10
)

// finding is what was found of one client, or of all.
type finding struct {
	habit    Habit
	path     string
	who      *who      // nil: it does not matter who
	last     time.Time // that there was a sign of it
	requests int64
	what     string // a sentence without its subject
}

func (f *finding) client() string {
	if f.who == nil {
		return ""
	}
	return f.who.String()
}

// merge makes one Finding of those of different clients, and sorts them: the most requests first.
func merge(all []finding) []Finding {
	type key struct {
		habit Habit
		path  string
	}
	merged, worst := make(map[key]*Finding), make(map[key]int64)
	slices.SortFunc(all, func(a, b finding) int {
		return cmp.Or(cmp.Compare(b.requests, a.requests), strings.Compare(a.client(), b.client()),
			strings.Compare(a.path, b.path))
	})
	var order []key
	for _, f := range all {
		k := key{f.habit, f.path}
		m := merged[k]
		if m == nil {
			m = &Finding{Habit: f.habit, Path: f.path, What: f.what, Advice: todo[f.habit]}
			merged[k], worst[k] = m, f.requests
			order = append(order, k)
		}
		m.Requests += f.requests
		if f.last.After(m.Last) {
			m.Last = f.last
		}
		if f.who == nil || f.requests*muchLess < worst[k] {
			continue
		}
		if m.ClientCount++; len(m.Clients) < mostNamed {
			m.Clients = append(m.Clients, f.client())
			m.Who = append(m.Who, f.who.known())
		}
	}
	out := make([]Finding, 0, len(order))
	for _, k := range order {
		m := merged[k]
		m.What = m.who() + m.What
		out = append(out, *m)
	}
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(b.Requests, a.Requests) })
	return out
}

// who is the subject of the sentence.
func (f *Finding) who() string {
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

// span is a time in words.
func span(d time.Duration) string {
	if d < time.Second {
		return "a second"
	}
	return d.Round(time.Second).String()
}
