// Package watchjson defines the JSON form of a watch's events, which the server and the command line
// share.
package watchjson

import (
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api"
)

// Record is a data.Event in JSON, as GET /v1/tree/watch and "strata watch" report it.
type Record struct {
	Event      string `json:"event,omitzero"`
	Path       string `json:"path"`
	*api.Znode        // only if the znode is present
	Hidden     int    `json:"hidden,omitzero"` // the number of znodes skipped because of ACLs
	// Last ends a group of events. Zxid is set if that mark is consistent.
	Last bool   `json:"last,omitzero"`
	Zxid string `json:"zxid,omitzero"`
}

// NewRecord returns the JSON form of e.
func NewRecord(e *data.Event) Record {
	r := Record{Event: e.Kind.String(), Path: e.Path, Hidden: e.Hidden, Last: e.Last}
	if e.Kind == data.Present {
		r.Znode = api.NewZnode(e.Value, &e.Stat)
	}
	if e.Consistent {
		r.Zxid = e.Zxid.String()
	}
	return r
}
