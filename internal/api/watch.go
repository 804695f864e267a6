package api

import "github.com/strata-coord/strata/coord/data"

// WatchRecord is a data.Event in JSON, as GET /v1/tree/watch and "strata watch" report it.
type WatchRecord struct {
	Event  string `json:"event,omitzero"`
	Path   string `json:"path"`
	*Znode        // only if the znode is present
	Hidden int    `json:"hidden,omitzero"` // the number of znodes skipped because of ACLs
	// Last ends a group of events. Zxid is set if that mark is consistent.
	Last bool   `json:"last,omitzero"`
	Zxid string `json:"zxid,omitzero"`
}

// NewWatchRecord returns the JSON form of e.
func NewWatchRecord(e *data.Event) WatchRecord {
	r := WatchRecord{Event: e.Kind.String(), Path: e.Path, Hidden: e.Hidden, Last: e.Last}
	if e.Kind == data.Present {
		r.Znode = NewZnode(e.Value, &e.Stat)
	}
	if e.Consistent {
		r.Zxid = e.Zxid.String()
	}
	return r
}
