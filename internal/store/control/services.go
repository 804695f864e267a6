package control

import (
	"fmt"
	"net/url"

	"github.com/strata-coord/strata/tiers"
)

const maxServiceSettingsBytes = 256 << 10

// authorizeServiceSettings authorizes changes to services/NAME, which holds the discovery policy
// and the drained instances of the service whose escaped path is NAME.
//
// Most services are stored in the gossip-based eventual tier, whose ACLs this package cannot see.
// The member that receives the write therefore checks the ACL of the service or its nearest
// ancestor. If the service's znode is replicated with Raft, the check is repeated here, atomically
// with the write.
func (r *request) authorizeServiceSettings(op *tiers.Op, name string) error {
	service, err := url.PathUnescape(name)
	switch {
	case err != nil, url.PathEscape(service) != name, !tiers.ValidPath(service),
		tiers.AtOrBelow(service, systemPath), op.Kind == tiers.OpCreate && !createsOpen(op):
		return errOperatorOnly
	case len(op.Data) > maxServiceSettingsBytes:
		return fmt.Errorf("the service settings exceed %d bytes", maxServiceSettingsBytes)
	case r.exists(service):
		return r.require(tiers.PermWrite, "write", service)
	}
	return nil
}
