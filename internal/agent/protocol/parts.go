package protocol

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// Part is the wire form of tiers.Part.
type Part struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string
	Want     uint8
}

// PartResult is the wire form of tiers.PartResult.
type PartResult struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Zxid     int64
	Seq      uint64
	Data     []byte
	Children []string
	Stat     Stat
	HasTTL   bool
	ACL      []ACL
}

func encodeParts(parts []tiers.Part) (to []Part) {
	to = slices.Grow(to, len(parts))
	for _, p := range parts {
		to = append(to, Part{Path: p.Path, Want: uint8(p.Want)})
	}
	return to
}

func decodeParts(parts []Part) (to []tiers.Part) {
	to = slices.Grow(to, len(parts))
	for _, p := range parts {
		to = append(to, tiers.Part{Path: p.Path, Want: tiers.Want(p.Want)})
	}
	return to
}

// These estimate the encoded size of a PartResult and of an ACL entry, without their strings.
const partOverhead, aclEntryOverhead = 100, 16

// partsSize estimates the encoded size of results. Parts can share one large value, so the size can
// far exceed the memory that they use. If it exceeds MaxFrame, fits is false, and size is that of
// the errors that are sent instead.
func partsSize(results []tiers.PartResult) (size int, fits bool) {
	for i := range results {
		v := &results[i].View
		size += partOverhead + len(v.Data)
		for _, name := range v.Children {
			size += 1 + len(name)
		}
		for _, e := range v.ACL {
			size += aclEntryOverhead + len(e.Who.Scheme) + len(e.Who.ID)
		}
		if size > MaxFrame {
			return partOverhead * len(results), false
		}
	}
	return size, true
}

// encodePartResults returns the wire form of results. If they do not fit in a frame, every part
// fails with tiers.ErrTooLarge.
func encodePartResults(results []tiers.PartResult) []PartResult {
	if len(results) == 0 {
		return nil
	}
	_, fits := partsSize(results)
	to := make([]PartResult, len(results))
	for i := range results {
		v, p := &results[i].View, &to[i]
		p.Zxid, p.Seq = int64(v.Zxid), uint64(v.Seq)
		if !fits {
			p.Err = EncodeError(tiers.ErrTooLarge)
			continue
		}
		p.Err, p.Stat = EncodeError(results[i].Err), encodeStat(&v.Stat)
		p.Data, p.Children, p.HasTTL, p.ACL = v.Data, v.Children, v.HasTTL, EncodeACL(v.ACL)
	}
	return to
}

func decodePartResults(results []PartResult) []tiers.PartResult {
	if len(results) == 0 {
		return nil
	}
	to := make([]tiers.PartResult, len(results))
	for i := range results {
		p := &results[i]
		to[i] = tiers.PartResult{Err: p.Err.Decode(), View: tiers.View{
			Zxid: tiers.Zxid(p.Zxid), Seq: tiers.Seq(p.Seq), Data: p.Data, Children: p.Children,
			Stat: p.Stat.Decode(), HasTTL: p.HasTTL, ACL: DecodeACL(p.ACL),
		}}
	}
	return to
}
