package zkcompat

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
)

// lists formats a server's sessions, connections and watches for four-letter words and AdminServer
// commands.
type lists struct{ srv *Server }

// ephemeralsTimeout limits how long "dump" on an agent waits for the lists of ephemeral znodes.
const ephemeralsTimeout = 2 * time.Second

// sessions returns the sessions that the four-letter word "dump" lists. An agent has no session
// table, so it lists those of the connected clients, with the latest time at which each could
// expire.
func (l lists) sessions() []zkhost.Session {
	list := l.srv.host.SessionList()
	if list != nil || !l.srv.host.Agent {
		return list
	}
	ctx, cancel := context.WithTimeout(l.srv.ctx, ephemeralsTimeout)
	defer cancel()
	reads := make(map[tiers.SessionID]*tiers.Pending)
	for _, c := range l.srv.clients.all() {
		if a := c.lease.Load(); a != nil && reads[a.ID] == nil {
			list = append(list, zkhost.Session{ID: a.ID, Timeout: a.Timeout, Heard: time.Now()})
			q := tiers.Query{Want: tiers.WantEphemerals, Session: a.ID, Local: c.readOnly}
			reads[a.ID] = l.srv.cfg.Tier.Follow(ctx, q, nil)
		}
	}
	for i := range list {
		if r, err := reads[list[i].ID].Wait(ctx); err == nil {
			list[i].Ephemerals = slices.Sorted(slices.Values(r.View.Children))
		}
	}
	slices.SortFunc(list, func(a, b zkhost.Session) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// buckets groups session IDs by expiry time, which is the first tick after the timeout, in Unix
// milliseconds.
type buckets map[int64][]tiers.SessionID

// expiry returns the time, in Unix milliseconds, at which the session expires unless its client
// sends a heartbeat.
func (l lists) expiry(x *zkhost.Session) int64 {
	tick := max(ms(l.srv.cfg.Tick), 1)
	return (x.Heard.Add(x.Timeout).UnixMilli()/tick + 1) * tick
}

func (l lists) buckets(list []zkhost.Session) buckets {
	b := make(buckets)
	for i := range list {
		if x := &list[i]; x.Timeout > 0 && !x.Heard.IsZero() {
			at := l.expiry(x)
			b[at] = append(b[at], x.ID)
		}
	}
	return b
}

func (b buckets) count() (n int) {
	for _, ids := range b {
		n += len(ids)
	}
	return n
}

// javaDate formats a time in Unix milliseconds like Java's Date.toString.
func javaDate(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("Mon Jan 02 15:04:05 MST 2006")
}

// dump implements the four-letter word "dump", which lists sessions, ephemeral znodes and
// connections.
func (l lists) dump() string {
	list := l.sessions()
	var b strings.Builder
	sets := l.buckets(list)
	fmt.Fprintf(&b, "SessionTracker dump:\nSession Sets (%d)/(%d):\n", len(sets), sets.count())
	for _, at := range slices.Sorted(maps.Keys(sets)) {
		fmt.Fprintf(&b, "%d expire at %s:\n", len(sets[at]), javaDate(at))
		for _, id := range sets[at] {
			fmt.Fprintf(&b, "\t0x%x\n", uint64(id))
		}
	}
	owners := slices.DeleteFunc(slices.Clone(list),
		func(x zkhost.Session) bool { return len(x.Ephemerals) == 0 })
	fmt.Fprintf(&b, "ephemeral nodes dump:\nSessions with Ephemerals (%d):\n", len(owners))
	for _, x := range owners {
		fmt.Fprintf(&b, "0x%x:\n", uint64(x.ID))
		for _, path := range x.Ephemerals {
			fmt.Fprintf(&b, "\t%s\n", path)
		}
	}
	l.dumpConnections(&b, list)
	return b.String()
}

// dumpConnections lists connections by timeout: the session's expiry time, or the handshake
// deadline for a connection without a session.
func (l lists) dumpConnections(b *strings.Builder, list []zkhost.Session) {
	expires := make(map[tiers.SessionID]int64)
	for i := range list {
		expires[list[i].ID] = l.expiry(&list[i])
	}
	sets := make(map[int64][]*conn)
	all := l.srv.clients.all()
	for _, c := range all {
		at, ok := expires[c.session()]
		if !ok {
			at = c.since.Add(l.srv.cfg.HandshakeTimeout).UnixMilli()
		}
		sets[at] = append(sets[at], c)
	}
	fmt.Fprintf(b, "Connections dump:\nConnections Sets (%d)/(%d):\n", len(sets), len(all))
	for _, at := range slices.Sorted(maps.Keys(sets)) {
		fmt.Fprintf(b, "%d expire at %s:\n", len(sets[at]), javaDate(at))
		for _, c := range sets[at] {
			fmt.Fprintf(b, "\tip: /%s sessionId: 0x%x\n", c.remoteAddr(), uint64(c.session()))
		}
	}
	b.WriteByte('\n')
}

// dumpFields implements the AdminServer command "dump".
func (l lists) dumpFields() Fields {
	list := l.sessions()
	expiry, owners := Fields{}, Fields{}
	sets := l.buckets(list)
	for _, at := range slices.Sorted(maps.Keys(sets)) {
		expiry.add(strconv.FormatInt(at, 10), sets[at])
	}
	for _, x := range list {
		if len(x.Ephemerals) > 0 {
			owners.add(strconv.FormatInt(int64(x.ID), 10), x.Ephemerals)
		}
	}
	return Fields{{"expiry_time_to_session_ids", expiry}, {"session_id_to_ephemeral_paths", owners}}
}

// dataWatch identifies a data watch by its session and path.
type dataWatch struct {
	session tiers.SessionID
	path    string
}

// watches returns the data watches of this server's connections, sorted by session and path.
// ZooKeeper's watch listings omit child watches too.
func (l lists) watches() (ws []dataWatch) {
	l.srv.host.EachDataWatch(func(w tiers.Watcher, path string) {
		if c, ok := w.(*conn); ok && c.srv == l.srv {
			ws = append(ws, dataWatch{c.session(), path})
		}
	})
	slices.SortFunc(ws, func(a, b dataWatch) int {
		return cmp.Or(cmp.Compare(a.session, b.session), strings.Compare(a.path, b.path))
	})
	return ws
}

// countWatches counts the watches of this server's connections, of all scopes.
func (l lists) countWatches() (n int) {
	for _, c := range l.srv.clients.all() {
		n += l.srv.host.WatchesOf(c)
	}
	return n
}

// watchSummary returns the number of data watches, and of the distinct sessions and paths that have
// them.
func (l lists) watchSummary() (sessions, paths, watches int) {
	bySession, byPath := make(map[tiers.SessionID]bool), make(map[string]bool)
	ws := l.watches()
	for _, w := range ws {
		bySession[w.session], byPath[w.path] = true, true
	}
	return len(bySession), len(byPath), len(ws)
}

func (l lists) wchs() string {
	sessions, paths, watches := l.watchSummary()
	return fmt.Sprintf("%d connections watching %d paths\nTotal watches:%d\n", sessions, paths,
		watches)
}

// wchc implements the four-letter word "wchc", which lists watched paths by session.
func (l lists) wchc() string {
	var b strings.Builder
	last := tiers.SessionID(0)
	for i, w := range l.watches() {
		if i == 0 || w.session != last {
			fmt.Fprintf(&b, "0x%x\n", uint64(w.session))
			last = w.session
		}
		fmt.Fprintf(&b, "\t%s\n", w.path)
	}
	return b.String() + "\n"
}

// wchp implements the four-letter word "wchp", which lists watching sessions by path.
func (l lists) wchp() string {
	ws := l.watches()
	slices.SortStableFunc(ws, func(a, b dataWatch) int { return strings.Compare(a.path, b.path) })
	var b strings.Builder
	for i, w := range ws {
		if i == 0 || w.path != ws[i-1].path {
			fmt.Fprintf(&b, "%s\n", w.path)
		}
		fmt.Fprintf(&b, "\t0x%x\n", uint64(w.session))
	}
	return b.String() + "\n"
}

// pathsBySession implements the AdminServer command "watches", the equivalent of "wchc".
func (l lists) pathsBySession() (fs Fields) {
	fs = Fields{}
	for _, w := range l.watches() {
		id := strconv.FormatInt(int64(w.session), 10)
		if n := len(fs); n == 0 || fs[n-1].Name != id {
			fs.add(id, []string{})
		}
		last := &fs[len(fs)-1]
		last.Value = append(last.Value.([]string), w.path)
	}
	return fs
}

func (l lists) sessionsByPath() Fields {
	ws := l.watches()
	slices.SortStableFunc(ws, func(a, b dataWatch) int { return strings.Compare(a.path, b.path) })
	fs := Fields{}
	for _, w := range ws {
		if n := len(fs); n == 0 || fs[n-1].Name != w.path {
			fs.add(w.path, []int64{})
		}
		last := &fs[len(fs)-1]
		last.Value = append(last.Value.([]int64), int64(w.session))
	}
	return fs
}
