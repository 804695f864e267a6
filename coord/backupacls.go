package coord

import (
	"bytes"
	"compress/flate"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// A backup's attachment preserves the ACLs of eventual routes. It is a list of protectedZnode
// records, compressed with DEFLATE.

// maxProtectedBytes limits the uncompressed size of the attachment.
const maxProtectedBytes = 1 << 30

// protectedZnode is the stored form of a znode from eventual.Importer.Protected.
type protectedZnode struct {
	_msgpack          struct{} `msgpack:",as_array"`
	Path              string
	Data              []byte
	ACL               []protectedEntry
	Ctime, Mtime      int64
	Version, Aversion int32
	Container         bool
	TTL               int64 // milliseconds
}

type protectedEntry struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Perms      int32
	Scheme, ID string
}

// saveEventualACLs returns the attachment for a backup, or nil if all eventual routes are open.
func (m *member) saveEventualACLs() ([]byte, error) {
	var records []protectedZnode
	for _, z := range eventual.NewImporter(m.eventual).Protected() {
		r := protectedZnode{
			Path: z.Path, Data: z.Data, Ctime: z.Stat.Ctime, Mtime: z.Stat.Mtime,
			Version: z.Stat.Version, Aversion: z.Stat.Aversion,
			Container: z.Container, TTL: z.TTL.Milliseconds(),
		}
		for _, e := range z.ACL {
			r.ACL = append(r.ACL,
				protectedEntry{Perms: int32(e.Perms), Scheme: e.Who.Scheme, ID: e.Who.ID})
		}
		records = append(records, r)
	}
	if len(records) == 0 {
		return nil, nil
	}
	encoded, err := wire.Marshal(records)
	if err != nil {
		return nil, err
	} else if len(encoded) > maxProtectedBytes {
		return nil, &tiers.TooLargeError{Size: len(encoded), Limit: maxProtectedBytes}
	}
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.DefaultCompression)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(encoded)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

// restoreEventualACLs applies a backup's attachment, and returns once the result is on disk.
func (m *member) restoreEventualACLs(ctx context.Context, attachment []byte) error {
	if len(attachment) == 0 {
		return nil
	}
	var records []protectedZnode
	encoded, err := io.ReadAll(
		io.LimitReader(flate.NewReader(bytes.NewReader(attachment)), maxProtectedBytes))
	if err == nil {
		err = wire.Unmarshal(encoded, &records)
	}
	if err != nil {
		return fmt.Errorf("decode the ACLs of eventual routes: %w", err)
	}
	znodes := make([]eventual.Imported, len(records))
	for i, r := range records {
		znodes[i] = eventual.Imported{
			Path: r.Path, Data: r.Data, Container: r.Container,
			TTL:  time.Duration(r.TTL) * time.Millisecond,
			Stat: tiers.Stat{Ctime: r.Ctime, Mtime: r.Mtime, Version: r.Version, Aversion: r.Aversion},
		}
		for _, e := range r.ACL {
			who := tiers.Identity{Scheme: e.Scheme, ID: e.ID}
			znodes[i].ACL = append(znodes[i].ACL, tiers.ACL{Perms: tiers.Perm(e.Perms), Who: who})
		}
	}
	importer := eventual.NewImporter(m.eventual)
	if err := importer.Protect(znodes); err != nil {
		return err
	}
	return importer.Await(ctx, importer.Known())
}
