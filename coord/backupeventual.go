package coord

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

const (
	// maxAttachmentBytes limits the uncompressed size of a backup's attachment.
	maxAttachmentBytes = 1 << 30
	// maxEventualBytes limits the estimated size of the znodes in an attachment, so that it fits in
	// the backup's header even if it is incompressible.
	maxEventualBytes = 700 << 20
	// maxSavedZnodeBytes limits the encoded size of one znode in an attachment.
	maxSavedZnodeBytes = 128 << 20
)

// eventualBackup is the part of a backup that covers eventual routes.
//
// It is stored as the backup's attachment: a list of savedZnode records and then a backupScope,
// compressed with DEFLATE. A backup of release 0.4.0 has only the znodes that an ACL protects, and
// no scope. Earlier backups have no attachment.
type eventualBackup struct {
	znodes []eventual.Imported // parents first
	scope  backupScope
}

// backupScope records what a backup covers. It is zero in backups of release 0.4.0 and earlier.
type backupScope struct {
	_msgpack struct{} `msgpack:",as_array"`
	Routes   []savedRoute
	Omitted  []string // descriptions of persistent data that the backup lacks
}

type savedRoute struct {
	_msgpack     struct{} `msgpack:",as_array"`
	Prefix, Tier string
}

type savedZnode struct {
	_msgpack          struct{} `msgpack:",as_array"`
	Path              string
	Data              []byte
	ACL               []savedACLEntry
	Ctime, Mtime      int64
	Version, Aversion int32
	Container         bool
	TTL               int64 // milliseconds
}

type savedACLEntry struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Perms      int32
	Scheme, ID string
}

func (b *eventualBackup) omit(format string, args ...any) {
	b.scope.Omitted = append(b.scope.Omitted, fmt.Sprintf(format, args...))
}

// describe sets the fields of info that depend on the attachment.
func (b *eventualBackup) describe(info *BackupInfo) {
	info.EventualZnodes, info.Omitted = len(b.znodes), strings.Join(b.scope.Omitted, "; ")
}

// collectEventual returns this member's persistent znodes on the given routes.
func (m *member) collectEventual(routes []Route) *eventualBackup {
	importer := m.eventual.Importer()
	b := &eventualBackup{znodes: importer.Persistent()}
	if estimateSavedSize(b.znodes) > maxEventualBytes {
		b.znodes = importer.Protected()
		b.omit("%s, because they exceed %d MiB", backupscan.OverLimit, maxEventualBytes>>20)
	}
	stored := len(b.znodes)
	b.znodes = slices.DeleteFunc(b.znodes, func(z eventual.Imported) bool {
		return clusterconf.Lookup(routes, z.Path).Tier != TierEventual
	})
	if hidden := stored - len(b.znodes); hidden > 0 {
		b.omit("%d znodes that a route change has hidden in the eventual tier", hidden)
	}
	for _, r := range routes {
		b.scope.Routes = append(b.scope.Routes, savedRoute{Prefix: r.Prefix, Tier: r.Tier})
		if !routing.IsBuiltIn(r.Tier) {
			b.omit("%s, which the custom tier %s stores", r.Prefix, r.Tier)
		}
	}
	if len(routing.EventualMounts(routes)) == 0 {
		return b
	}
	if !m.eventual.Complete() {
		b.omit("any eventual znodes that member %s was still fetching", m.cfg.Name)
	}
	for _, peer := range m.roster.Listed() {
		if peer.Role != "" && peer.State != membership.StateAlive {
			b.omit("any eventual writes that only the unreachable member %s had", peer.Name)
		}
	}
	return b
}

func estimateSavedSize(znodes []eventual.Imported) (size int) {
	const znodeOverhead, entryOverhead = 56, 16
	for i := range znodes {
		size += znodeOverhead + len(znodes[i].Path) + len(znodes[i].Data)
		for _, e := range znodes[i].ACL {
			size += entryOverhead + len(e.Who.Scheme) + len(e.Who.ID)
		}
	}
	return size
}

// encode returns the attachment. It compresses one znode at a time, to save memory.
func (b *eventualBackup) encode() ([]byte, error) {
	if size := estimateSavedSize(b.znodes); size > maxAttachmentBytes {
		return nil, &tiers.TooLargeError{Size: size, Limit: maxAttachmentBytes}
	}
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.BestSpeed)
	if err != nil {
		return nil, err
	}
	const msgpackArray32 = 0xdd
	pending := binary.BigEndian.AppendUint32([]byte{msgpackArray32}, uint32(len(b.znodes)))
	write := func(value any) error {
		encoded, err := wire.Append(pending, value)
		if err == nil {
			_, err = w.Write(encoded)
		}
		pending = encoded[:0]
		return err
	}
	for i := range b.znodes {
		z := &b.znodes[i]
		r := savedZnode{
			Path: z.Path, Data: z.Data, Ctime: z.Stat.Ctime, Mtime: z.Stat.Mtime,
			Version: z.Stat.Version, Aversion: z.Stat.Aversion,
			Container: z.Container, TTL: z.TTL.Milliseconds(),
		}
		for _, e := range z.ACL {
			r.ACL = append(r.ACL,
				savedACLEntry{Perms: int32(e.Perms), Scheme: e.Who.Scheme, ID: e.Who.ID})
		}
		if err := write(&r); err != nil {
			return nil, err
		}
	}
	err = errors.Join(write(&b.scope), w.Close())
	return out.Bytes(), err
}

// omittedByEarlierRelease describes a backup that has no backupScope.
const omittedByEarlierRelease = "the znodes of eventual routes, such as /services, because an earlier release took the backup (0.4.0 saves only those that an ACL protects)"

// decodeEventualBackup decodes and validates an attachment, which may be empty. It returns
// ErrBackup if the attachment is invalid.
func decodeEventualBackup(attachment []byte) (b *eventualBackup, err error) {
	b = new(eventualBackup)
	if len(attachment) == 0 {
		b.omit(omittedByEarlierRelease)
		return b, nil
	}
	b.scope, err = scanEventualBackup(bytes.NewReader(attachment), func(z *eventual.Imported) error {
		b.znodes = append(b.znodes, *z)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return b, nil
}

// scanEventualBackup passes each znode of an attachment to visit, and returns its scope. It returns
// ErrBackup if the attachment is invalid, or the error of visit.
func scanEventualBackup(
	attachment io.Reader, visit func(*eventual.Imported) error,
) (scope backupScope, err error) {
	invalid := func(err error) error {
		return fmt.Errorf("%w: decode the znodes of eventual routes: %w", ErrBackup, err)
	}
	in := wire.NewStream(io.LimitReader(flate.NewReader(attachment), maxAttachmentBytes),
		maxSavedZnodeBytes)
	count, err := in.ListLen()
	if err != nil {
		return scope, invalid(err)
	}
	for range count {
		var r savedZnode
		if err := in.Decode(&r); err != nil {
			return scope, invalid(err)
		}
		z := r.imported()
		if err := z.Check(); err != nil {
			return scope, fmt.Errorf("%w: eventual znode %.200q: %w", ErrBackup, z.Path, err)
		}
		if err := visit(z); err != nil {
			return scope, err
		}
	}
	if in.More() {
		if err := in.Decode(&scope); err != nil {
			return scope, invalid(err)
		}
	}
	if len(scope.Routes) == 0 {
		scope.Omitted = append(scope.Omitted, omittedByEarlierRelease)
	}
	return scope, nil
}

func (r *savedZnode) imported() *eventual.Imported {
	z := &eventual.Imported{
		Path: r.Path, Data: r.Data, Container: r.Container,
		TTL:  time.Duration(r.TTL) * time.Millisecond,
		Stat: tiers.Stat{Ctime: r.Ctime, Mtime: r.Mtime, Version: r.Version, Aversion: r.Aversion},
	}
	for _, e := range r.ACL {
		identity := tiers.Identity{Scheme: e.Scheme, ID: e.ID}
		z.ACL = append(z.ACL, tiers.ACL{Perms: tiers.Perm(e.Perms), Who: identity})
	}
	return z
}

// routes returns the routes at the time of the backup.
func (s *backupScope) routes() []Route {
	return convertAll(s.Routes, func(r savedRoute) Route {
		return Route{Prefix: r.Prefix, Tier: r.Tier}
	})
}
