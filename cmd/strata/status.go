package main

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

var (
	errStarting = errors.New("starting: the data directory is being opened")
	errStopping = errors.New("stopping")
)

// ready is nil when clients are served now.
func (v *server) ready() error {
	node := v.node.Load()
	switch {
	case v.leaving.Load():
		return errStopping
	case node == nil:
		return errStarting
	}
	return node.ReadyErr()
}

// discovery is nil when clients of eventual routes are served now: also without a majority.
func (v *server) discovery() error {
	if err := v.ready(); err == nil || v.leaving.Load() || v.node.Load() == nil {
		return err
	}
	return v.node.Load().DiscoveryErr()
}

// self is what is known of the member at any time.
func (v *server) self() admin.Status {
	return admin.Status{Member: v.settings.name, Version: version(), Role: v.settings.role,
		Address: v.settings.bind}
}

// status is the member as admin tells it. Before the node is open, only what was configured is
// known.
func (v *server) status() admin.Status {
	s := v.self()
	s.Ready, s.UptimeMS, s.Files = true, time.Since(v.began).Milliseconds(), v.files.status()
	if err := v.ready(); err != nil {
		s.Ready, s.Reason = false, err.Error()
	}
	node := v.node.Load()
	routes := v.coordRoutes()
	if node != nil {
		cluster := node.Settings()
		routes = cluster.Routes
		if !cluster.Since.IsZero() {
			s.RoutesSince = &cluster.Since
		}
	}
	s.Routes = adminRoutes(routes)
	if clients := v.clients.Load(); clients != nil {
		c := clients.Stats()
		s.Connections, s.Outstanding = c.Connections, c.Outstanding
	}
	if node == nil {
		return s
	}
	n := node.Status()
	s.Address, s.RaftState, s.Leader, s.LeaderAddress = n.Address, n.RaftState, n.Leader,
		n.LeaderAddress
	s.ReadOnly, s.Disk, s.Notices = n.ReadOnly, n.Disk, n.Notices
	s.Term, s.CommitIndex, s.AppliedIndex, s.Zxid = n.Term, n.CommitIndex, n.AppliedIndex,
		tiers.Zxid(n.Zxid).String()
	s.Quorum = v.quorum()
	s.Certificates = v.certificates("member", n.CertificateExpiry, n.CAExpiry)
	if n.StalenessKnown {
		ms := n.Staleness.Milliseconds()
		s.StalenessMS = &ms
	}
	for _, m := range n.Members {
		s.Members = append(s.Members, memberOf(m))
	}
	s.Upgrade = upgradeStatus(n.Upgrade)
	s.Agents, s.Sessions, s.Watches = n.Agents, n.Sessions.Hosted,
		v.own.countClients(node)
	s.Znodes, s.Ephemerals, s.DataBytes = n.Tree.Znodes, n.Tree.Ephemerals, n.Tree.DataBytes
	s.VersionBytes, s.Writes = n.Tree.VersionBytes, admin.Writes(n.Writes)
	d := n.Discovery
	s.EventualZnodes, s.EventualEphemerals, s.EventualDataBytes = d.Znodes, d.Ephemerals,
		d.DataBytes
	for _, k := range n.Kept {
		s.EventualKept = append(s.EventualKept, admin.Kept(k))
	}
	return s
}

// hangs is what does not get on in the member, for admin.
func (v *server) hangs() (list []admin.Hang) {
	if node := v.node.Load(); node != nil {
		for _, h := range node.Hangs() {
			list = append(list, admin.Hang(h))
		}
	}
	return list
}

// disk is the disk of the member, for admin.
func (v *server) disk() *admin.Disk {
	node := v.node.Load()
	if node == nil {
		return nil
	}
	recent, buckets := node.FsyncLatency() // first, so that no bucket exceeds the total count
	d := node.Disk()
	return &admin.Disk{Dir: d.Dir, Trouble: d.Trouble, Free: d.Free, Fsyncs: d.Fsync.Count,
		MeanMS: admin.Millis(d.Fsync.Mean()), MaxMS: admin.Millis(d.Fsync.Max),
		RecentMS: admin.Millis(recent), Reserve: d.Reserve,
		Histogram: &admin.Histogram{Sum: d.Fsync.Sum, Buckets: buckets}}
}

func memberOf(m coord.Member) admin.Member {
	return admin.Member{Name: m.Name, Address: m.Address, Role: m.Role, State: m.State,
		Version: m.Version, Newest: m.Newest, TLS: m.TLS}
}

// traffic returns the counters of the client listener.
func (f *front) traffic() admin.Traffic {
	clients := f.clients.Load()
	if clients == nil {
		return admin.Traffic{}
	}
	c := clients.Stats()
	return admin.Traffic{Received: c.Received, Sent: c.Sent, Refused: c.Refused, Dropped: c.Dropped}
}

// serverInfo is the member as ZooKeeper's four-letter words tell it.
func (v *server) serverInfo() zkcompat.ServerInfo {
	i := zkcompat.ServerInfo{Version: strings.ReplaceAll(version(), "+", "-"), Built: built(),
		Started: v.began, DataDir: v.settings.dataDir}
	i.DataDirSize = sizeOf(v.settings.dataDir)
	i.LogDirSize = i.DataDirSize // log and snapshots are in one directory
	node := v.node.Load()
	if node == nil || v.ready() != nil {
		return i
	}
	n, f := node.Status(), node.Metrics()
	i.Mode, i.ReadOnly = mode(n), n.ReadOnly
	i.ID, i.Zxid, i.Term = node.Number(n.Member), tiers.Zxid(n.Zxid), n.Term
	i.Znodes = n.Tree.Znodes + n.Discovery.Znodes
	i.Ephemerals = n.Tree.Ephemerals + n.Discovery.Ephemerals
	i.DataBytes = n.Tree.DataBytes + n.Discovery.DataBytes
	i.Sessions, i.LocalSessions, i.Watches = n.Tree.Sessions, n.Sessions.Local,
		v.own.countClients(node)
	i.LeaderID, i.LeaderAddress, i.Membership = node.Number(n.Leader), n.LeaderAddress,
		node.Membership()
	i.Fsync, i.Snapshot = f.Fsync, f.Snapshot
	i.LastProposal, i.MinProposal, i.MaxProposal = f.LastProposal, f.MinProposal, f.MaxProposal
	i.LeadsSince, i.SnapshotZxid, i.SnapshotTime = f.LeadsSince, f.SnapshotZxid, f.SnapshotTime
	for _, m := range n.Members {
		count(&i, m, m.Name == n.Member)
	}
	return i
}

// count counts a member of the cluster.
func count(i *zkcompat.ServerInfo, m coord.Member, self bool) {
	if m.Role == roleVoter {
		i.Voters++
	}
	if self || m.Role == "" {
		return
	}
	all, synced := &i.Followers, &i.SyncedFollowers
	if m.Role == roleReplica {
		all, synced = &i.Observers, &i.SyncedObservers
	}
	*all++
	if m.State == "alive" {
		*synced++
	}
}

// applied returns the zxid that this member has applied.
func (v *server) applied() tiers.Zxid {
	if node := v.node.Load(); node != nil {
		return node.Zxid()
	}
	return 0
}

// sessionList is the sessions that the member knows.
func (v *server) sessionList() (list []zkcompat.SessionInfo) {
	node := v.node.Load()
	if node == nil {
		return nil
	}
	for _, s := range node.SessionList() {
		list = append(list, zkcompat.SessionInfo{ID: s.ID, Timeout: s.Timeout, Heard: s.Heard,
			Ephemerals: s.Ephemerals})
	}
	return list
}

// command answers a command of ZooKeeper's AdminServer.
func (f *front) command(name string, arg func(string) string) (json.Marshaler, error) {
	clients := f.clients.Load()
	if clients == nil {
		return nil, errStarting
	}
	return clients.Command(name, arg)
}

// sizeOf returns the size of the files below a directory in bytes, as far as they can be read.
func sizeOf(dir string) (n int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // it may be gone already
		}
		if f, err := d.Info(); err == nil {
			n += f.Size()
		}
		return nil
	})
	return n
}

// mode is ZooKeeper's word for the part that a member plays.
func mode(n coord.Status) string {
	switch {
	case n.RaftState == "leader" && len(n.Members) <= 1:
		return "standalone"
	case n.RaftState == "leader":
		return "leader"
	case n.Role == coord.Replica:
		return "observer"
	}
	return "follower"
}
