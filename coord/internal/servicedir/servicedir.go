// Package servicedir creates the znodes of services and deletes them once they are unused.
package servicedir

import (
	"context"
	"errors"
	"net"
	"strings"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// Root is the path below which unused services are deleted.
const Root = "/services"

// marker is the data of a service's znode that Create made. It is not JSON, because Prometheus
// would take any JSON in a server set for a target.
const marker = "strata-service"

// Create creates the znode of a service and its missing ancestors, with open ACLs.
func Create(ctx context.Context, t tiers.Tier, dir string) error {
	if !strings.HasPrefix(dir, Root+"/") {
		return steps.MakeAll(ctx, t, dir)
	}
	for {
		_, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpCreate, Path: dir, Data: []byte(marker), ACL: tiers.OpenACL,
		}}})
		if !errors.Is(err, tiers.ErrNoNode) {
			return steps.IgnoreExisting(ctx, t, dir, err)
		}
		if err := Create(ctx, t, tiers.ParentPath(dir)); err != nil {
			return err
		}
	}
}

// MayBeNested reports whether a child with this name can be a nested service. It avoids a read for
// instances that are named after their address.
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
