package api

// Commit is a commit of a change log in JSON, as GET /v1/tree/changes and "strata watch --after"
// report it.
type Commit struct {
	Zxid    string   `json:"zxid"`
	Changes []Change `json:"changes"`
	Hidden  int      `json:"hidden,omitzero"` // the number of further changes, which ACLs hide
}

// Change is the net effect of a commit on one znode.
type Change struct {
	Path string `json:"path"`
	Old  *Znode `json:"old"` // nil for a creation
	New  *Znode `json:"new"` // nil for a deletion
}
