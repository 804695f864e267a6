package shard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/sharding"
	"github.com/strata-coord/strata/tiers"
)

var (
	// ErrMoved is the cause of a callback's or request's context after a planned move, including
	// one that [Instance.Close] started. The lease is still valid, so a primary can flush its state
	// within Config.HandoverTimeout.
	ErrMoved = sharding.ErrMoved
	// ErrLost is wrapped by the cause of a callback's or request's context after a failure, such as
	// an expired session or a failed health check. Another primary may start at any moment.
	ErrLost = lock.ErrLost
	// ErrStalled indicates that Config.Primary did not call ready within Config.PrepareTimeout. Its
	// context is then canceled with a cause that wraps both ErrStalled and [ErrLost].
	ErrStalled = errors.New("the Primary function did not call ready within the PrepareTimeout")
	// ErrMismatch indicates that the group has another [Spec] or key hash, or that its path holds
	// other data, such as a group that lock.Shards of release 0.11.0 or earlier has stored.
	ErrMismatch = sharding.ErrMismatch
	// ErrNotPrimary indicates that a request was not executed, because it did not reach the shard's
	// primary. It is safe to retry.
	ErrNotPrimary = ctxerr.NewResult("request did not reach the shard's primary")
)

// Spec sets a group's number of shards and of secondaries per shard. The first instance to join
// stores it permanently, along with the name of the hash function that maps keys to shards.
type Spec struct {
	Shards      int `json:"shards"`      // from 1 to 10,000
	Secondaries int `json:"secondaries"` // per shard, from 0 to 8
}

// Config configures an instance. Only Spec.Shards is required.
type Config struct {
	Spec Spec

	// Name is the instance's identity, which operators see, and defaults to Addr. A process that
	// restarts under the same Name takes over its predecessor's shards instead of counting as
	// another instance. Addr is the HOST:PORT at which callers and peers reach it, so it cannot be
	// a URL, a wildcard address or port 0. It may be empty if no requests are routed. The replicas
	// of a shard are in different zones; an instance without a Zone is a zone of its own. Each
	// string has at most 255 bytes.
	Name, Addr, Zone string
	// Weight is the instance's relative share of the shards, up to 1,000,000. The default is 1.
	Weight int
	// MaxCopies limits the copies that the coordinator assigns to the instance, in either role and
	// including those that await unloading after a move. The default is 0, which means no limit.
	// Instances may have different limits. Shards without a primary get capacity first. If no
	// instance has any, shards stay unserved or lack secondaries, and drains wait; see [Shortage].
	//
	// The limit never unloads a copy, cancels a move or prevents a promotion. An instance that
	// rejoins or restarts gets its copies back, even above the limit.
	MaxCopies int

	// Replica runs in its own goroutine for as long as the instance is the primary or a secondary
	// of a shard, across promotions, demotions and lost sessions. It loads the shard, calls ready,
	// and keeps the data current until ctx is done. Unless the instance is closed, that happens
	// only after another copy has confirmed that it is ready. If Replica returns early, the shard's
	// Primary is stopped and Replica is called again within a second. If nil, replicas are ready
	// immediately. See also [ReadPeers] and [Fail].
	Replica func(ctx context.Context, shard int, ready func())
	// Primary runs in its own goroutine while the instance is the primary of a shard, after Replica
	// is ready. It catches up with the previous primary, calls ready to start receiving requests,
	// and returns when ctx is done. ctx is canceled before another primary can start, with
	// [ErrMoved] or [ErrLost] as the cause. token is greater than that of every earlier primary of
	// the shard. If Primary returns early, it is called again with a new token within a second. If
	// nil, requests are admitted immediately.
	//
	// ready blocks until the cluster has recorded the call, or ctx is done. Until then, the shard's
	// other copies, including the previous primary's, stay loaded.
	Primary func(ctx context.Context, shard int, token int64, ready func())

	// Healthy, if not nil, is called by Join and then every HealthInterval (default 1 s), which is
	// also its timeout. The instance gets no shards until a call has succeeded. After three
	// consecutive failures it stops its primaries and hands over the copies that other instances can
	// take, until three consecutive calls have succeeded.
	Healthy        func(context.Context) error
	HealthInterval time.Duration

	// MaxMoves limits the planned moves in which the instance takes part at once, as the source or
	// the target. The default is 16. Failovers and the replacement of lost secondaries are not
	// limited.
	MaxMoves int
	// PrepareTimeout is how long Replica and Primary each may take to call ready, including all
	// retries, before the role moves to another instance. Primary is then canceled with
	// [ErrStalled]. Once a callback has failed after calling ready, it must stay ready this long to
	// reset the deadline. The default is one minute, and the maximum 24 hours.
	PrepareTimeout time.Duration
	// HandoverTimeout is how long a planned move waits for the old primary's requests, and then for
	// its Primary function to return. The default is five seconds, and the maximum 24 hours.
	HandoverTimeout time.Duration
	// RestartGrace is how long the instance's shards stay reserved for it after it has been closed
	// or has lost its session. Meanwhile, loaded secondaries are promoted but no data is copied, so
	// a shard without another loaded copy is unavailable. The default is 0, and the maximum 24
	// hours.
	RestartGrace time.Duration

	// Logger receives warnings about errors that are retried, and one if the instance starts
	// drained; see [SetDrained]. If nil, they are discarded.
	Logger *slog.Logger
}

const maxLabel = 255

// memberConfig applies the defaults to c, validates it and converts its settings.
func (c *Config) memberConfig(path string) (*sharding.Config, error) {
	c.Name, c.Weight = cmp.Or(c.Name, c.Addr, sharding.Unnamed), cmp.Or(c.Weight, 1)
	c.HealthInterval, c.MaxMoves = cmp.Or(c.HealthInterval, time.Second), cmp.Or(c.MaxMoves, 16)
	c.PrepareTimeout = cmp.Or(c.PrepareTimeout, time.Minute)
	c.HandoverTimeout = cmp.Or(c.HandoverTimeout, 5*time.Second)
	r := &sharding.Config{
		Path: path, Spec: sharding.Spec{
			Shards: c.Spec.Shards, Secondaries: c.Spec.Secondaries, Hash: sharding.HashName,
		},
		Health: sharding.Health{Check: c.Healthy, Interval: c.HealthInterval},
		Logger: cmp.Or(c.Logger, slog.New(slog.DiscardHandler)).With("group", path),
		Self: sharding.Record{
			Endpoint: sharding.Endpoint{Name: c.Name, Addr: c.Addr, Zone: c.Zone},
			MaxMoves: c.MaxMoves, Prepare: c.PrepareTimeout, Handover: c.HandoverTimeout,
			Grace: c.RestartGrace, Stateful: c.Replica != nil,
			MaxCopies: min(c.MaxCopies, sharding.MaxShards),
		},
	}
	r.Self.Weight = c.Weight
	if !r.Spec.Valid() {
		return nil, fmt.Errorf("%w: Spec is %+v: want 1 to %d shards and 0 to %d secondaries",
			tiers.ErrBadArguments, c.Spec, sharding.MaxShards, sharding.MaxSecondaries)
	}
	if !r.Self.Valid() || c.HealthInterval < 0 {
		return nil, fmt.Errorf("%w: Weight, MaxCopies, MaxMoves and durations must not be negative, Weight must be at most %d, and timeouts at most %v", tiers.ErrBadArguments,
			sharding.MaxWeight, sharding.MaxTimeout)
	}
	for _, label := range []string{c.Name, c.Addr, c.Zone} {
		if len(label) > maxLabel || !utf8.ValidString(label) {
			return nil, fmt.Errorf("%w: Name, Addr and Zone must be UTF-8 of at most %d bytes",
				tiers.ErrBadArguments, maxLabel)
		}
	}
	if c.Addr != "" && !isDialable(c.Addr) {
		return nil, fmt.Errorf("%w: Addr is %q: want the HOST:PORT at which callers reach this instance, such as 10.0.0.5:9090", tiers.ErrBadArguments, c.Addr)
	}
	return r, nil
}

// isDialable reports whether addr names one host and one port.
func isDialable(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return !ip.Unmap().IsUnspecified() && !strings.ContainsFunc(ip.Zone(), invalidInName)
	}
	return host != "" && !strings.ContainsFunc(host, invalidInName)
}

// invalidInName reports whether r cannot be part of a host name or an IPv6 zone.
func invalidInName(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-._", r)
}
