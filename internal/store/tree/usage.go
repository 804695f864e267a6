package tree

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// usage is the parsed data of a quota's limits or stats znode, such as `count=1,bytes=2`. A limits
// znode can have further fields after an equals sign that stops older parsers:
// `count=1,bytes=2=;byteHardLimit=3;countHardLimit=4`.
type usage struct {
	count, bytes int64
	more         []usageField // further fields, sorted by name and without duplicates
}

type usageField struct {
	name  string
	value int64
}

// maxUsage limits how many bytes of a quota znode are parsed. Every write under the quota parses
// the data, and clients can store anything in it.
const maxUsage = 4 << 10

// parseUsage parses the data of a quota znode and ignores malformed fields. Missing fields are -1,
// which means no limit.
func parseUsage(text []byte) usage {
	u := usage{count: -1, bytes: -1}
	text = text[:min(len(text), maxUsage)]
	between := func(r rune) bool { return r == ',' || r == ';' }
	for pair := range strings.FieldsFuncSeq(string(text), between) {
		name, value, ok := strings.Cut(pair, "=")
		value, _, _ = strings.Cut(value, "=")
		n := int64(-1)
		if value != "" {
			var err error
			if n, err = strconv.ParseInt(value, 10, 64); err != nil {
				continue
			}
		}
		switch {
		case !ok:
		case name == "count":
			u.count = n
		case name == "bytes":
			u.bytes = n
		default:
			u.set(name, n)
		}
	}
	return u
}

func (u *usage) set(name string, n int64) {
	i, found := u.find(name)
	if !found {
		u.more = slices.Insert(u.more, i, usageField{name: name})
	}
	u.more[i].value = n
}

func (u *usage) find(name string) (int, bool) {
	return slices.BinarySearchFunc(u.more, name, func(f usageField, name string) int {
		return cmp.Compare(f.name, name)
	})
}

// hard returns the hard limit with the given name, or -1 if it is not set.
func (u *usage) hard(name string) int64 {
	if i, found := u.find(name); found {
		return u.more[i].value
	}
	return -1
}

func (u *usage) append(b []byte) []byte {
	b = strconv.AppendInt(append(b, "count="...), u.count, 10)
	b = strconv.AppendInt(append(b, ",bytes="...), u.bytes, 10)
	if len(u.more) > 0 {
		b = append(b, '=')
	}
	for _, f := range u.more {
		b = append(append(append(b, ';'), f.name...), '=')
		b = strconv.AppendInt(b, f.value, 10)
	}
	return b
}
