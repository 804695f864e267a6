// Package servicedir creates the znodes of services and deletes them once they are unused.
package servicedir

import (
	"context"
	"errors"
	"net"
	"strings"

	"github.com/strata-coord/strata/internal/format/servicemarker"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// Root is the path below which unused services are deleted.
const Root = "/services"

// marker is the data that identifies a service's znode as made by Create.
const marker = servicemarker.Data

// Create creates the znode of a service and its missing ancestors, which all clients that may
// create them share.
func Create(ctx context.Context, t tiers.Tier, dir string) error {
	if !strings.HasPrefix(dir, Root+"/") {
		return steps.MakeAll(ctx, t, dir)
	}
	for {
		_, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{
			steps.CreateShared(dir, []byte(marker)),
		}})
		if !errors.Is(err, tiers.ErrNoNode) {
			return steps.IgnoreExisting(ctx, t, dir, err)
		}
		if err := Create(ctx, t, tiers.ParentPath(dir)); err != nil {
			return err
		}
	}
}

// Start submits the creates of the znode of a service and of its ancestors below Root, without
// waiting for them. The session's next transaction is ordered after them. If that still finds dir
// missing, Create creates it or reports the cause. Start returns false if dir is not below Root.
func Start(ctx context.Context, t tiers.Tier, session tiers.SessionID, dir string) bool {
	if !strings.HasPrefix(dir, Root+"/") {
		return false
	}
	op := steps.CreateShared(dir, []byte(marker))
	if parent := tiers.ParentPath(dir); parent == Root {
		op = steps.WithParents(op, tiers.InheritShared)
	} else {
		Start(ctx, t, session, parent)
	}
	t.Submit(ctx, tiers.Txn{Session: session, Ops: []tiers.Op{op}, Waits: true})
	return true
}

// WithParents returns the create op of an instance, with permission to create its missing ancestors
// unless they need the marker.
func WithParents(op tiers.Op) tiers.Op {
	if strings.HasPrefix(tiers.ParentPath(op.Path), Root+"/") {
		return op
	}
	return steps.WithParents(op, tiers.InheritShared)
}

// MayBeNested reports whether a service's child znode with this name could be another service
// rather than an instance. It saves a read for instances that are named after their address.
func MayBeNested(name string) bool {
	_, _, err := net.SplitHostPort(name)
	return err != nil && net.ParseIP(name) == nil
}

// IsNested reports whether a child of a service is itself a service, and not an instance.
func IsNested(name string, data []byte, stat *tiers.Stat) bool {
	return stat.EphemeralOwner == 0 &&
		(HasMarker(data) || MayBeNested(name) && (len(data) == 0 || stat.NumChildren > 0))
}

// HasMarker reports whether data is that of a znode made by Create.
func HasMarker(data []byte) bool { return string(data) == marker }
