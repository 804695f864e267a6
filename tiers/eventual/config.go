// Package eventual is the tier for discovery: a write is applied in the memory of the member that
// is asked, and spreads from there. It works alone, in a program that starts neither Raft nor a
// server: see the example. Members of Strata run it for their eventual routes.
//
// # Records
//
// The tree is a view of a mergeable map (package crdt). A write is acknowledged when it is in this
// member's map. It is sent to all reachable members at once, over warm streams. About every second
// each member compares what it knows with a few others and gets exactly what it lacks
// (anti-entropy), so nothing depends on those messages arriving. Both sides of a partition stay
// writable, and converge when it heals.
//
// A path has a candidate for each owner: a session, or nobody for what is not ephemeral. The one
// that was created last is shown. The end of a session ends its own candidates, and the next one
// appears. A client's deletion ends all that its member knows.
//
// The Stat fields that clients compare follow from the records, so they are the same at all
// members.
//
// # Membership
//
// hashicorp/memberlist tells who is alive, and nothing else: records do not ride on it. It forgets
// members that were away for long, so this package keeps trying those that it ever knew.
//
// # Ephemerals
//
// An ephemeral belongs to a session and to its host, the member that the session is attached to.
// When the host is away, the others show its ephemerals until the session has ended. A Register
// decides that (see Config); without one, a majority of the members that gossip knows does (of an
// even number also the half with the first by name), after the session's timeout. So a client can
// come back by another member, which takes its ephemerals over.
//
// Which host has a session is decided by when it was attached, on the hybrid clock: a former host,
// on the other side of a partition say, can't take away what the new one holds, and what it still
// held goes to the new one.
package eventual

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/freespace"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// Config is what Open needs: a Name, and Bind or Port. What is zero takes its default.
type Config struct {
	Name string // unique in the cluster, the same at every start
	// Bind is the address to listen on for other members, TCP and UDP: "HOST:PORT". Whoever reaches
	// it can write, unless there are Keys.
	Bind string
	// Port is used instead of Bind by a program of this module that has other uses for it.
	Port      *peernet.Port
	Advertise string   // the address under which the others reach this member. Default: Bind
	Seeds     []string // addresses of other members: one that runs is enough
	Dir       string   // where records and the known members are kept; empty: nowhere
	// Keys, of 16, 24 or 32 bytes each, are the cluster's secrets: members that have none of them
	// are neither heard nor understood. The first is used for sending. Empty: plain. With Port,
	// records are protected by that one's keys, which have to be the same.
	Keys   peernet.Keys
	Label  string // members of another label are not heard
	Logger *slog.Logger

	// Expire makes the tier itself end the sessions hosted here that are not touched for their
	// timeout. Leave it off where a session table does that: touches then cost nothing.
	Expire bool
	// Register, if set, decides when sessions have ended whose members are gone. Nil: gossip does,
	// by the majority of the members that it knows.
	Register Register
	// Number is this member's number in the cluster, never another's, from 1; false before it is
	// known. Nil: sequential creates are refused, as nothing makes their names unique.
	Number func() (uint32, bool)

	// Mounts are the paths that always exist here and can't be deleted: where a router mounts this
	// tree. Default: "/".
	Mounts   []string
	Identity [16]byte // of the member's data: two members with one name differ in it
	Meta     []byte   // what the others shall see of this member; at most 256 bytes
	// Zxid is what this member has applied of a replicated tree beside this one. Default: 0.
	Zxid func() tiers.Zxid
	// Vet, if set, is asked before this member joins the one at addr: a seed, or where a member
	// was. With an error it is not joined, and asked again later; ErrStranger: it is not sent
	// anything either. It is called concurrently.
	Vet func(ctx context.Context, addr string) error
	// Accept, if set, is asked about each member that gossip tells of, whenever it tells something
	// new. With an error the member is kept out: it is not shown, and nothing is sent to it. Accept
	// must neither block nor call the Tier.
	Accept func(Member) error

	// Clock is the machine's clock, which stamps what is written. Timeouts don't follow it. Default:
	// time.Now.
	Clock func() time.Time

	// DiskReserve is how much of the disk under Dir is kept back, in bytes: with less room, writes
	// with much data are refused with ErrNoSpace. Default: by the size of the disk.
	DiskReserve uint64
	// Space tells how much room the disk has, and its size, in bytes. Default: that of the file
	// system of Dir.
	Space func() (free, total uint64, err error)

	ProbeInterval time.Duration // how often memberlist probes another member. Default 500ms
	ProbeTimeout  time.Duration // Default 200ms
	SyncInterval  time.Duration // how often records are compared with another member. Default 1s
	JoinInterval  time.Duration // how often members that are away are tried. Default 2s
	// ReapInterval is how often containers without children and TTL znodes whose time is over are
	// ended. Default 1m.
	ReapInterval time.Duration
	// TombstoneAge is how long deletions, and members that are away, are remembered. A member that
	// was away for longer compares all that it has when it comes back. Default 24h.
	TombstoneAge time.Duration
}

// ErrStranger is returned by Config.Vet, or by the verifier of Config.Port, for a member of another
// cluster. Gossip packets to and from its address are then dropped.
var ErrStranger = errors.New("eventual: not a member of this cluster")

func (c *Config) setDefaults() error {
	switch {
	case c.Name == "":
		return errors.New("eventual: Config.Name is empty: give the member a name")
	case c.Port == nil && c.Bind == "":
		return errors.New("eventual: Config.Bind is missing: give an address to listen on")
	case len(c.Meta) > maxMeta:
		return fmt.Errorf("eventual: Config.Meta has %d bytes: at most %d fit",
			len(c.Meta), maxMeta)
	}
	if err := checkMounts(c.Mounts); err != nil {
		return err
	}
	if !slices.Contains(c.Mounts, "/") && len(c.Mounts) == 0 {
		c.Mounts = []string{"/"}
	}
	if c.Zxid == nil {
		c.Zxid = func() tiers.Zxid { return 0 }
	}
	if c.Space == nil {
		c.Space = func() (free, total uint64, err error) { return freespace.Of(c.Dir) }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	for _, d := range []struct {
		v         *time.Duration
		otherwise time.Duration
	}{
		{&c.ProbeInterval, 500 * time.Millisecond},
		{&c.ProbeTimeout, 200 * time.Millisecond},
		{&c.SyncInterval, time.Second},
		{&c.JoinInterval, 2 * time.Second},
		{&c.TombstoneAge, 24 * time.Hour},
		{&c.ReapInterval, time.Minute},
	} {
		if *d.v == 0 {
			*d.v = d.otherwise
		}
	}
	return nil
}
