//go:build foreign && linux

package imports

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy/xerial"

	"github.com/strata-coord/strata/internal/jute"
)

// directory holds a ZooKeeper server's dataDir as "data", and its dataLogDir, if any, as "log".
// The tests parse the files themselves, to be independent of the importer.
type directory struct {
	root string
	logs string // the folder of the logs, relative to root
}

func newDirectory(t *testing.T, logDir bool) directory {
	d := directory{root: t.TempDir(), logs: "data/version-2"}
	if logDir {
		d.logs = "log/version-2"
	}
	check(t, os.MkdirAll(d.path("data/version-2"), 0o700))
	check(t, os.MkdirAll(d.path(d.logs), 0o700))
	return d
}

func (d directory) path(name string) string { return filepath.Join(d.root, name) }

func (d directory) clone(t *testing.T) directory {
	clone := directory{root: t.TempDir(), logs: d.logs}
	check(t, os.CopyFS(clone.root, os.DirFS(d.root)))
	return clone
}

// file is a snapshot or a log.
type file struct {
	name string // relative to the directory's root
	zxid int64  // from the name
}

// list returns the files of one kind, ordered by zxid.
func (d directory) list(t *testing.T, folder, kind string) (files []file) {
	entries, err := os.ReadDir(d.path(folder))
	check(t, err)
	for _, entry := range entries {
		if words := strings.Split(entry.Name(), "."); words[0] == kind {
			zxid, err := strconv.ParseInt(words[1], 16, 64)
			check(t, err)
			files = append(files, file{folder + "/" + entry.Name(), zxid})
		}
	}
	slices.SortFunc(files, func(a, b file) int { return cmp.Compare(a.zxid, b.zxid) })
	return files
}

func (d directory) snapshots(t *testing.T) []file { return d.list(t, "data/version-2", "snapshot") }

// record locates a transaction in a log.
type record struct {
	log        string
	start, end int // from after the length to after the end marker
	zxid       int64
}

func (r record) middle() int { return (r.start + r.end) / 2 }

// records returns the complete records of all logs.
func (d directory) records(t *testing.T) (records []record) {
	const fileHeader, recordHeader = 16, 12
	for _, log := range d.list(t, d.logs, "log") {
		content := readFile(t, d.path(log.name))
		for offset := fileHeader; offset < len(content); {
			in := jute.NewDecoder(content[offset:])
			in.Long() // checksum
			txn := jute.NewDecoder(in.Buffer())
			r := record{log: log.name, start: offset + recordHeader}
			r.end = r.start + txn.Len() + 1
			_, _, r.zxid = txn.Long(), txn.Int(), txn.Long() // after the session and the cxid
			if txn.Err() != nil || r.end > len(content) || content[r.end-1] != 'B' {
				break
			}
			records, offset = append(records, r), r.end
		}
	}
	return records
}

// recordsAfter returns the records whose zxid is greater than the given one.
func (d directory) recordsAfter(t *testing.T, zxid int64) []record {
	return slices.DeleteFunc(d.records(t), func(r record) bool { return r.zxid <= zxid })
}

// inspect reports whether a complete snapshot has changes later than its name, and whether its
// znodes refer to ACLs that its table lacks.
func (d directory) inspect(t *testing.T, snapshot file) (fuzzy, missingACLs bool) {
	content := readFile(t, d.path(snapshot.name))
	var err error
	switch filepath.Ext(snapshot.name) {
	case ".gz":
		var r io.Reader
		if r, err = gzip.NewReader(bytes.NewReader(content)); err == nil {
			content, err = io.ReadAll(r)
		}
	case ".snappy":
		content, err = xerial.Decode(content)
	}
	check(t, err)

	in := jute.NewDecoder(content[16:]) // after the header
	for range in.Int() {
		_, _ = in.Long(), in.Int() // a session's ID and timeout
	}
	acls := map[int64]bool{-1: true} // the open ACL has no entry
	for range in.Int() {
		acls[in.Long()] = true
		in.ACLs()
	}
	for in.String() != "/" && in.Err() == nil {
		in.Buffer()
		acl, _, mzxid := in.Long(), in.Long(), in.Long()                   // with the czxid
		_, _, _, _, _ = in.Long(), in.Long(), in.Int(), in.Int(), in.Int() // times and versions
		_, pzxid := in.Long(), in.Long()                                   // after the owner
		fuzzy = fuzzy || max(mzxid, pzxid) > snapshot.zxid
		missingACLs = missingACLs || !acls[acl]
	}
	check(t, in.Err())
	return fuzzy, missingACLs
}

func (d directory) remove(t *testing.T, files ...file) {
	for _, f := range files {
		check(t, os.Remove(d.path(f.name)))
	}
}

func (d directory) edit(t *testing.T, name string, change func(content []byte)) {
	content := readFile(t, d.path(name))
	change(content)
	check(t, os.WriteFile(d.path(name), content, 0o600))
}

// purge keeps the named snapshot, the one before it, and the logs that they need. Later snapshots
// are removed as if the server had not written them.
func (d directory) purge(t *testing.T, newest string) {
	snapshots := d.snapshots(t)
	i := slices.IndexFunc(snapshots, func(f file) bool { return f.name == newest })
	d.remove(t, slices.Concat(snapshots[:i-1], snapshots[i+1:])...)
	for logs := d.list(t, d.logs, "log"); len(logs) > 1 && logs[1].zxid <= snapshots[i-1].zxid; logs = logs[1:] {
		d.remove(t, logs[0])
	}
}

// removeEmptyLogs removes a log that a server had only just created when it was killed.
func (d directory) removeEmptyLogs(t *testing.T) {
	records := d.records(t)
	for _, log := range d.list(t, d.logs, "log") {
		if log.zxid > records[len(records)-1].zxid {
			d.remove(t, log)
		}
	}
}

func (d directory) addEmptyLog(t *testing.T) {
	records := d.records(t)
	name := fmt.Sprintf("%s/log.%x", d.logs, records[len(records)-1].zxid+1)
	check(t, os.WriteFile(d.path(name), nil, 0o600))
}

func (d directory) tearLastRecord(t *testing.T) {
	records := d.records(t)
	last := records[len(records)-1]
	d.edit(t, last.log, func(content []byte) { clear(content[last.middle():]) })
}

// corruption is a change after which a directory must be refused.
type corruption struct {
	name  string
	apply func(*testing.T, directory)
}

// corruptions returns those that apply to the directory.
func (d directory) corruptions(t *testing.T) []corruption {
	snapshots, needed := d.snapshots(t), d.records(t)
	if len(snapshots) > 0 {
		needed = d.recordsAfter(t, snapshots[1].zxid)
	}
	corruptions := []corruption{{"a wrong checksum", func(t *testing.T, d directory) {
		r := needed[len(needed)/2]
		d.edit(t, r.log, func(content []byte) { content[r.middle()] ^= 1 })
	}}}
	if len(snapshots) > 0 {
		corruptions = append(corruptions,
			corruption{"missing snapshots", func(t *testing.T, d directory) { d.remove(t, snapshots...) }},
			corruption{"a missing log", func(t *testing.T, d directory) {
				d.remove(t, snapshots[1], file{name: d.recordsAfter(t, snapshots[0].zxid)[0].log})
			}})
	}
	if strings.HasPrefix(d.logs, "log/") {
		corruptions = append(corruptions, corruption{"a forgotten --from-log", func(t *testing.T, d directory) {
			check(t, os.RemoveAll(d.path("log")))
		}})
	}
	return corruptions
}
