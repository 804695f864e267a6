package api

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/tiers"
)

// Znode is one state of a znode in JSON, without its path. Watch records, the results of
// transactions and the pages of a directory embed it. Its tags mean the same in encoding/json and
// encoding/json/v2.
type Znode struct {
	// At most one of Value and ValueBase64 is set, and neither for a large value.
	Value       *string `json:"value,omitzero"`
	ValueBase64 []byte  `json:"value_base64,omitzero"` // set if the value is not valid UTF-8
	Version     int32   `json:"version"`
	Size        int32   `json:"size"`         // of the value, in bytes
	CreatedZxid string  `json:"created_zxid"` // zxids and session IDs are hexadecimal
	ChangedZxid string  `json:"changed_zxid"`
	Owner       string  `json:"owner,omitzero"` // the session of an ephemeral znode
}

// NewZnode returns the JSON form of a znode, which may share value. It omits a value whose length
// is not stat.DataLength, because package data reports a large value as nil with its full size.
func NewZnode(value []byte, stat *tiers.Stat) *Znode {
	z := &Znode{
		Size: stat.DataLength, Version: stat.Version,
		CreatedZxid: stat.Czxid.String(), ChangedZxid: stat.Mzxid.String(),
	}
	if stat.EphemeralOwner != 0 {
		z.Owner = stat.EphemeralOwner.String()
	}
	if len(value) == int(stat.DataLength) {
		z.SetValue(value)
	}
	return z
}

// SetValue sets Value or, if value is not valid UTF-8, ValueBase64.
func (z *Znode) SetValue(value []byte) {
	if utf8.Valid(value) {
		z.Value, z.ValueBase64 = new(string(value)), nil
	} else {
		z.Value, z.ValueBase64 = nil, value
	}
}

// ZnodeAt is a znode with its path. The zero value encodes as {}.
type ZnodeAt struct {
	Path string `json:"path,omitzero"`
	*Znode
}

// ParseZxid parses a zxid as [Znode] has it. It requires the prefix 0x, so that digits without it
// are never read in the wrong base.
func ParseZxid(text string) (tiers.Zxid, error) {
	digits, prefixed := strings.CutPrefix(text, "0x")
	zxid, err := strconv.ParseUint(digits, 16, 63)
	if !prefixed || err != nil {
		return 0, fmt.Errorf("%w: %.64q is not a zxid like 0x1f", tiers.ErrBadArguments, text)
	}
	return tiers.Zxid(zxid), nil
}
