package chunkgc

import (
	"strconv"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// dropRequest is the state of the znode at membudget.DropRequestPath, whose data is a decimal zxid.
type dropRequest struct {
	exists  bool
	zxid    tiers.Zxid // the request covers the versions that were replaced up to this zxid
	version int32      // of the znode
}

func (c *Index) readRequest() (dropRequest, error) {
	v, err := c.read(membudget.DropRequestPath, tiers.WantData)
	if err != nil {
		return dropRequest{}, steps.IgnoreMissing(err)
	}
	r := dropRequest{exists: true, version: v.Stat.Version}
	if zxid, err := strconv.ParseInt(string(v.Data), 10, 64); err == nil {
		r.zxid = tiers.Zxid(zxid) // an invalid request covers no version
	}
	return r, nil
}

// extendOp returns the operation that extends the request to zxid, unless it has changed.
func (r dropRequest) extendOp(zxid tiers.Zxid) tiers.Op {
	op := tiers.Op{Path: membudget.DropRequestPath, Data: strconv.AppendInt(nil, int64(zxid), 10)}
	if r.exists {
		op.Kind, op.Version = tiers.OpSetData, r.version
	} else {
		op.Kind, op.ACL = tiers.OpCreate, []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
	}
	return op
}

// deleteOp returns the operation that deletes the request, unless it has changed.
func (r dropRequest) deleteOp() tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: membudget.DropRequestPath, Version: r.version}
}
