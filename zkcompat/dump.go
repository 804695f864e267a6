package zkcompat

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
)

// ephemeralsTimeout limits how long "dump" on an agent waits for the lists of ephemeral znodes.
const ephemeralsTimeout = 2 * time.Second

// sessions returns the sessions that the four-letter word "dump" lists. An agent has no session
// table, so it lists those of the connected clients, with the latest time at which each could
// expire.
func (o *console) sessions() (list []zkhost.Session) {
	if !o.srv.host.Agent {
		return o.srv.host.SessionList()
	}
	ctx, cancel := context.WithTimeout(o.srv.ctx, ephemeralsTimeout)
	defer cancel()
	reads := make(map[tiers.SessionID]*tiers.Pending)
	for _, c := range o.srv.clients.all() {
		if a := c.lease.Load(); a != nil && reads[a.ID] == nil {
			list = append(list, zkhost.Session{ID: a.ID, Timeout: a.Timeout, Heard: time.Now()})
			q := tiers.Query{Want: tiers.WantEphemerals, Session: a.ID, Local: c.readOnly}
			reads[a.ID] = o.srv.cfg.Tier.Follow(ctx, q, nil)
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
func (o *console) expiry(x *zkhost.Session) int64 {
	tick := max(ms(o.srv.cfg.Tick), 1)
	return (x.Heard.Add(x.Timeout).UnixMilli()/tick + 1) * tick
}

func (o *console) buckets(list []zkhost.Session) buckets {
	b := make(buckets)
	for i := range list {
		if x := &list[i]; x.Timeout > 0 && !x.Heard.IsZero() {
			at := o.expiry(x)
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
func (o *console) dump(c *conn) string {
	list := slices.Clone(o.sessions())
	if !tiers.IsSuper(c.Identities()) {
		for i := range list {
			list[i].Ephemerals = withoutHidden(list[i].Ephemerals)
		}
	}
	var b strings.Builder
	sets := o.buckets(list)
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
	o.dumpConnections(&b, list)
	return b.String()
}

// dumpConnections lists connections by timeout: the session's expiry time, or the handshake
// deadline for a connection without a session.
func (o *console) dumpConnections(b *strings.Builder, list []zkhost.Session) {
	expires := make(map[tiers.SessionID]int64)
	for i := range list {
		expires[list[i].ID] = o.expiry(&list[i])
	}
	sets := make(map[int64][]*conn)
	all := o.srv.clients.all()
	for _, c := range all {
		at, ok := expires[c.session()]
		if !ok {
			at = c.since.Add(o.srv.cfg.HandshakeTimeout).UnixMilli()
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
func (o *console) dumpFields() Fields {
	list := o.sessions()
	expiry, owners := Fields{}, Fields{}
	sets := o.buckets(list)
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

// dataWatches indexes the data watches of a server's connections. Each list is sorted.
type dataWatches struct {
	bySession map[tiers.SessionID][]string
	byPath    map[string][]tiers.SessionID
	count     int
}

// dataWatches returns the current watches. ZooKeeper's listings omit child watches too. viewer is
// the connection that has sent a four-letter word, or nil for the AdminServer, which shows
// Strata's own znodes.
func (o *console) dataWatches(viewer *conn) dataWatches {
	ws := dataWatches{bySession: map[tiers.SessionID][]string{}, byPath: map[string][]tiers.SessionID{}}
	o.srv.host.EachDataWatch(func(w tiers.Watcher, path string) {
		if c, ok := w.(*conn); ok && c.srv == o.srv && (viewer == nil || !viewer.hides(path)) {
			ws.bySession[c.session()] = append(ws.bySession[c.session()], requestedPath(path))
			ws.count++
		}
	})

	// EachDataWatch blocks new watches, so the remaining work follows it.
	for id, paths := range sortedByKey(ws.bySession) {
		slices.Sort(paths)
		for _, path := range paths {
			ws.byPath[path] = append(ws.byPath[path], id)
		}
	}
	return ws
}

// sortedByKey iterates over m in the order of its keys.
func sortedByKey[K cmp.Ordered, V any](m map[K]V) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}

// countWatches counts the watches of this server's connections, of all scopes.
func (o *console) countWatches() (n int) {
	for _, c := range o.srv.clients.list() {
		n += o.srv.host.WatchesOf(c)
	}
	return n
}

func (o *console) wchs(c *conn) string {
	ws := o.dataWatches(c)
	return fmt.Sprintf("%d connections watching %d paths\nTotal watches:%d\n",
		len(ws.bySession), len(ws.byPath), ws.count)
}

// wchc implements the four-letter word "wchc", which lists watched paths by session.
func (o *console) wchc(c *conn) string {
	var b strings.Builder
	for id, paths := range sortedByKey(o.dataWatches(c).bySession) {
		fmt.Fprintf(&b, "0x%x\n\t%s\n", uint64(id), strings.Join(paths, "\n\t"))
	}
	return b.String() + "\n"
}

// wchp implements the four-letter word "wchp", which lists watching sessions by path.
func (o *console) wchp(c *conn) string {
	var b strings.Builder
	for path, ids := range sortedByKey(o.dataWatches(c).byPath) {
		fmt.Fprintf(&b, "%s\n", path)
		for _, id := range ids {
			fmt.Fprintf(&b, "\t0x%x\n", uint64(id))
		}
	}
	return b.String() + "\n"
}

// watchSummary implements the AdminServer command "watch_summary", the equivalent of "wchs".
func (o *console) watchSummary() Fields {
	ws := o.dataWatches(nil)
	return Fields{
		{"num_connections", len(ws.bySession)},
		{"num_paths", len(ws.byPath)},
		{"num_total_watches", ws.count},
	}
}

// pathsBySession implements the AdminServer command "watches", the equivalent of "wchc".
func (o *console) pathsBySession() Fields {
	fs := Fields{}
	for id, paths := range sortedByKey(o.dataWatches(nil).bySession) {
		fs.add(strconv.FormatInt(int64(id), 10), paths)
	}
	return Fields{{"session_id_to_watched_paths", fs}}
}

// sessionsByPath implements the AdminServer command "watches_by_path", the equivalent of "wchp".
func (o *console) sessionsByPath() Fields {
	fs := Fields{}
	for path, ids := range sortedByKey(o.dataWatches(nil).byPath) {
		fs.add(path, ids)
	}
	return Fields{{"path_to_session_ids", fs}}
}
