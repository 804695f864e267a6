package protocol

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// ResponseSize estimates the encoded size of the response with the result r, in bytes.
func ResponseSize(r *tiers.Receipt) int {
	v := &r.View
	size, _ := partsSize(v.Parts)
	size += 200*(1+len(r.Results)+len(v.History)) + len(v.Data) + childSize*len(v.Children) +
		lossesSize(v.Losses)
	for i := range r.Results {
		if data := r.Results[i].Data; data != nil {
			size += len(*data)
		}
	}
	return size
}

// childSize estimates the size of an entry in a listing.
const childSize = 24

// SharedPart returns the value or the listing in v. A tree returns the same one to all readers
// until it changes.
func SharedPart(v *tiers.View) Shared {
	if len(v.Children) > 0 {
		return Share(v.Children, childSize*len(v.Children))
	}
	return Share(v.Data, len(v.Data))
}

// CurrentValuesSize returns the size of the znode values in r that the tree held when it produced
// r. An old version is a copy, and is not included. The result can exceed ResponseSize if the
// response is too large to be sent.
func CurrentValuesSize(r *tiers.Receipt) (size int) {
	if len(r.View.History) == 0 {
		size = len(r.View.Data)
	}
	for i := range r.View.Parts {
		size += len(r.View.Parts[i].View.Data)
	}
	for i := range r.Results {
		if data := r.Results[i].Data; data != nil {
			size += len(*data)
		}
	}
	return size
}

func encodeView(v *tiers.View) View {
	return View{
		Zxid: int64(v.Zxid), Staleness: int64(v.Staleness), Data: v.Data, Children: v.Children,
		Count: v.Count, ACL: EncodeACL(v.ACL), Stat: encodeStat(&v.Stat), Armed: v.Armed,
		History: encodeHistory(v.History), Losses: encodeLosses(v.Losses), Seq: uint64(v.Seq),
		Parts: encodePartResults(v.Parts), MarksTTLs: v.MarksTTLs, HasTTL: v.HasTTL,
	}
}

func encodeHistory(list []tiers.Revision) (to []Revision) {
	for i := range list {
		r := &list[i]
		to = append(to, Revision{
			Number: r.Number, Zxid: int64(r.Zxid), Time: r.Time.UnixMilli(),
			Who: EncodeIdentities(r.Who), Member: r.Member, Note: r.Note, Size: int64(r.Size),
			Deleted: r.Deleted,
		})
	}
	return to
}

func decodeHistory(list []Revision) (to []tiers.Revision) {
	for i := range list {
		r := &list[i]
		x := tiers.Revision{
			Number: r.Number, Zxid: tiers.Zxid(r.Zxid), Time: time.UnixMilli(r.Time),
			Member: r.Member, Note: r.Note, Size: int(r.Size), Deleted: r.Deleted,
		}
		for _, id := range r.Who {
			x.Who = append(x.Who, tiers.Identity{Scheme: id.Scheme, ID: id.ID})
		}
		to = append(to, x)
	}
	return to
}

func (v *View) decode() tiers.View {
	return tiers.View{
		Zxid: tiers.Zxid(v.Zxid), Staleness: time.Duration(v.Staleness), Data: v.Data,
		Children: v.Children, Count: v.Count, ACL: DecodeACL(v.ACL), Stat: v.Stat.Decode(),
		Armed: v.Armed, History: decodeHistory(v.History), Losses: v.Losses.decode(),
		Seq: tiers.Seq(v.Seq), Parts: decodePartResults(v.Parts), MarksTTLs: v.MarksTTLs,
		HasTTL: v.HasTTL,
	}
}

// EncodeQuery returns the wire form of q, without its watch.
func EncodeQuery(q *tiers.Query) Query {
	return Query{
		Path: q.Path, Want: uint8(q.Want), Session: int64(q.Session),
		Caller: EncodeIdentities(q.Caller), Fresh: q.Fresh, Local: q.Local,
		AtLeast: int64(q.AtLeast),
		Prefix:  q.Prefix, Revision: q.Revision, Waits: q.Waits, Parts: encodeParts(q.Parts),
		Contender: q.Contender, Splittable: q.Splittable,
	}
}

// Decode converts q to a tiers.Query, without its watch. The query gets the given identities, which
// the server has authorized, rather than those that the agent claimed.
func (q *Query) Decode(caller []tiers.Identity) tiers.Query {
	return tiers.Query{
		Path: q.Path, Want: tiers.Want(q.Want), Session: tiers.SessionID(q.Session),
		Caller: caller, Fresh: q.Fresh, Local: q.Local, AtLeast: tiers.Zxid(q.AtLeast),
		Prefix: q.Prefix, Revision: q.Revision, Waits: q.Waits, Parts: decodeParts(q.Parts),
		Contender: q.Contender, Splittable: q.Splittable,
	}
}

// Query is the wire form of tiers.Query.
type Query struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Path      string
	Want      uint8
	Session   int64
	Caller    []Identity
	Fresh     bool
	Local     bool
	AtLeast   int64
	Prefix    bool
	Watch     WatchSpec
	After     uint64 // KindFollow only: the request that must precede it, or 0
	Revision  int64
	Trace     string // see requestctx.WithTrace
	Waits     bool
	Parts     []Part
	Contender string

	Splittable bool
}

// View is the wire form of tiers.View.
type View struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Zxid      int64
	Staleness int64 // nanoseconds
	Data      []byte
	Children  []string
	Count     int32
	ACL       []ACL
	Stat      Stat
	Armed     bool
	History   []Revision
	Losses    LossList
	Seq       uint64
	Parts     []PartResult
	MarksTTLs bool
	HasTTL    bool
}

// Revision is the wire form of tiers.Revision.
type Revision struct {
	_msgpack struct{} `msgpack:",as_array"`
	Number   int64
	Zxid     int64
	Time     int64 // milliseconds since the Unix epoch
	Who      []Identity
	Member   string
	Note     string
	Size     int64
	Deleted  bool
}
