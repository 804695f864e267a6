package zkdata

import (
	"bufio"
	"errors"
	"fmt"
	"hash/adler32"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

func appendInt64[T ~int64](b []byte, n T) []byte { return jute.AppendLong(b, int64(n)) }

func appendACL(b []byte, acl []tiers.ACL) []byte {
	b = jute.AppendInt(b, int32(len(acl)))
	for _, e := range acl {
		b = jute.AppendString(jute.AppendString(jute.AppendInt(b, int32(e.Perms)), e.Who.Scheme), e.Who.ID)
	}
	return b
}

// Losses lists the data in x that would be lost by exporting it to ZooKeeper. maxData is
// ZooKeeper's jute.maxbuffer: a server refuses to start from a snapshot with a larger znode.
func Losses(x *migration.Export, maxData int) (losses []string) {
	for _, prefix := range x.Unreplicated {
		losses = append(losses, fmt.Sprintf("%s: the route is outside the replicated tree", prefix))
	}
	for path, z := range x.All() {
		switch {
		case manifest.Is(path, z.Data):
			losses = append(losses, fmt.Sprintf("%s: a large value, stored in chunks", path))
		case len(z.Data) > maxData:
			losses = append(losses, fmt.Sprintf("%s: %d bytes exceed jute.maxbuffer (%d)",
				path, len(z.Data), maxData))
		}
	}
	slices.Sort(losses)
	return losses
}

// WriteSnapshot writes x as an uncompressed snapshot without trailers, which all releases read.
func WriteSnapshot(w io.Writer, x *migration.Export) error {
	sum := adler32.New()
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), smallField)
	b := jute.AppendInt(appendInt64([]byte(snapshotMagic), int64(-1)), int32(len(x.Sessions)))
	for _, id := range slices.Sorted(maps.Keys(x.Sessions)) {
		b = jute.AppendInt(appendInt64(b, id), int32(x.Sessions[id].Milliseconds()))
	}

	// The table of ACLs precedes the znodes in the file, so it needs a pass of its own.
	keys := make(map[string]int64)
	var table, acl []byte
	for _, z := range x.All() {
		if acl = appendACL(acl[:0], z.ACL); keys[string(acl)] == 0 {
			key := int64(len(keys) + 1)
			keys[string(acl)] = key
			table = append(appendInt64(table, key), acl...)
		}
	}
	b = append(jute.AppendInt(b, int32(len(keys))), table...)

	for path, z := range x.Znodes {
		owner := z.Owner
		switch {
		case path == "/":
			path = ""
		case path == configPath && x.State.NoContainers: // 3.4 has no such znode
			continue
		case z.Container:
			owner = containerOwner
		case z.TTL > 0:
			owner = ttlOwner | tiers.SessionID(z.TTL.Milliseconds())
		}
		acl = appendACL(acl[:0], z.ACL)
		b = appendInt64(jute.AppendBuffer(jute.AppendString(b, path), z.Data), keys[string(acl)])
		b = appendInt64(appendInt64(appendInt64(appendInt64(b, z.Czxid), z.Mzxid), z.Ctime), z.Mtime)
		b = jute.AppendInt(jute.AppendInt(jute.AppendInt(b, z.Version), z.Creates), z.Aversion)
		if _, err := out.Write(appendInt64(appendInt64(b, owner), z.Pzxid)); err != nil {
			return err
		}
		b = b[:0]
	}
	if _, err := out.WriteString(terminator); err != nil {
		return err
	}

	// The checksum covers only the bytes that have left the buffer.
	if err := out.Flush(); err != nil {
		return err
	}
	_, err := w.Write(append(appendInt64(b[:0], int64(sum.Sum32())), terminator...))
	return err
}

// SnapshotName returns the file name of the snapshot with the given zxid.
func SnapshotName(zxid tiers.Zxid) string { return fmt.Sprintf("snapshot.%x", int64(zxid)) }

// SaveSnapshot atomically and durably writes x as a snapshot in dir.
func SaveSnapshot(dir string, x *migration.Export) error {
	f, err := atomicfile.Create(filepath.Join(dir, SnapshotName(x.Zxid)), "export-*.tmp")
	if err != nil {
		return err
	}
	if err := WriteSnapshot(f, x); err != nil {
		return errors.Join(err, f.Discard())
	}
	return f.Commit()
}
