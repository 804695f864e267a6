package filesync

import (
	"encoding/binary"
	"io/fs"
	"testing"
)

// NewACL returns the ACL of a file with the mode, whose group bits are the mask. It has entries for
// the file's group, for the user with the given ID, and for the group with that ID.
func NewACL(mode, group fs.FileMode, id int, namedUser, namedGroup fs.FileMode) []byte {
	b := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range []struct {
		tag    uint16
		rights fs.FileMode
		id     int
	}{
		{tagOwner, mode >> 6, -1}, {tagNamedUser, namedUser, id}, {tagGroup, group, -1},
		{tagNamedGroup, namedGroup, id}, {tagMask, mode >> 3, -1}, {tagOthers, mode, -1},
	} {
		b = binary.LittleEndian.AppendUint16(b, e.tag)
		b = binary.LittleEndian.AppendUint16(b, uint16(e.rights&0o7))
		b = binary.LittleEndian.AppendUint32(b, uint32(e.id))
	}
	return b
}

func TestAttributesCompareRightsOfGroupsAndOthers(t *testing.T) {
	withACL := func(mode, group, namedUser, namedGroup fs.FileMode) attributes {
		return attributes{mode: mode, acl: posixACL(NewACL(mode, group, 1, namedUser, namedGroup))}
	}
	for _, c := range []struct {
		name         string
		attrs        attributes
		groupMatters bool
		restricted   fs.FileMode
	}{
		{"private", attributes{mode: 0o600}, false, 0o600},
		{"public", attributes{mode: 0o644}, false, 0o644},
		{"group has more", attributes{mode: 0o664}, true, 0o644},
		{"group has less", attributes{mode: 0o604}, true, 0o600},
		{"mask is for a named user", withACL(0o640, 0, 4, 0), false, 0o600},
		{"mask limits the group", withACL(0o644, 6, 6, 6), false, 0o644},
		{"mask hides a denied group", withACL(0o644, 0, 4, 4), true, 0o600},
		{"named user is denied", withACL(0o644, 4, 0, 4), false, 0o600},
		{"named group is denied", withACL(0o644, 4, 4, 0), true, 0o600},
	} {
		if got := c.attrs.groupMatters(); got != c.groupMatters {
			t.Errorf("%s: groupMatters() = %v, want %v", c.name, got, c.groupMatters)
		}
		want := attributes{ownership: ownership{0, -1}, mode: c.restricted}
		if got := c.attrs.restricted(); got != want {
			t.Errorf("%s: restricted() = %+v, want %+v", c.name, got, want)
		}
	}
}

// Setting an ACL also sets the mode. With the previous mask, it would open a new file to the
// previous readers until the following chmod.
func TestModeIsAppliedToACLBeforeItIsWritten(t *testing.T) {
	got := attributes{acl: posixACL(NewACL(0o664, 4, 1, 6, 4))}.withMode(0o410)
	if want := posixACL(NewACL(0o410, 4, 1, 6, 4)); got.acl != want {
		t.Errorf("ACL with mode 0410 = %x, want %x", got.acl, want)
	}
}
