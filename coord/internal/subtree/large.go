package subtree

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// A large value is restored by copying its encrypted chunks to their original paths. That needs
// memory for only a few chunks, and skips those that the cluster still has or that an interrupted
// restore has written. Package large describes the layout and the garbage collector.

var (
	errChunksMissing = errors.New("the backup lacks chunks of its large value")
	errStoreReplaced = errors.New("a client has replaced the chunk store of its large value")
)

func storePath(m *manifest.Manifest) string {
	return tiers.PiecesPath + "/" + hex.EncodeToString(m.Store[:])
}

func turnPath(m *manifest.Manifest) string { return storePath(m) + "/turn" }

func listPath(m *manifest.Manifest) string {
	return storePath(m) + "/" + manifest.ListPrefix + hex.EncodeToString(m.List[:])
}

// createChunkOp returns the create of a saved znode below tiers.PiecesPath.
func (a *Archive) createChunkOp(path string) (tiers.Op, error) {
	at, ok := a.chunks[path]
	if !ok {
		return tiers.Op{}, errChunksMissing
	}
	z, err := a.read(at)
	if err != nil {
		return tiers.Op{}, err
	}
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: z.Data, ACL: z.ACL}, nil
}

// chunksOf returns the distinct paths of a saved value's chunks, or errChunksMissing.
func (a *Archive) chunksOf(m *manifest.Manifest) (paths []string, err error) {
	list, err := a.createChunkOp(listPath(m))
	if err != nil {
		return nil, err
	}
	chunks, err := manifest.ReadList(list.Data)
	if err != nil {
		return nil, errChunksMissing
	}
	seen := make(map[manifest.ID]bool)
	for _, chunk := range chunks {
		path := storePath(m) + "/" + hex.EncodeToString(chunk.Name[:])
		if _, ok := a.chunks[path]; !ok {
			return nil, errChunksMissing
		}
		if !seen[chunk.Name] {
			seen[chunk.Name], paths = true, append(paths, path)
		}
	}
	return paths, nil
}

// uploadChunks writes the missing chunks of the saved value of path. It writes their list first,
// which protects them from the garbage collector. If the collector removes the list nevertheless,
// the operations of large.Needs fail.
func (r *restorer) uploadChunks(ctx context.Context, path string, m *manifest.Manifest) error {
	chunks, err := r.archive.chunksOf(m)
	if err != nil {
		return err
	}
	if r.readReplicated(tiers.PiecesPath) == nil {
		anyoneCreates := []tiers.ACL{{Perms: tiers.PermCreate, Who: tiers.Anyone}}
		if err := steps.Ensure(ctx, r.Tier, tiers.PiecesPath, nil, anyoneCreates); err != nil {
			return err
		}
	}
	// These operations also cancel any deletion that the collector has already decided on.
	protect := large.Needs(path, m.Encode(path))
	var ops []tiers.Op
	for _, part := range []string{storePath(m), turnPath(m), listPath(m)} {
		if ops, err = r.appendIfMissing(ops, part); err != nil {
			return err
		}
	}
	if err := r.checkStore(m); err != nil {
		return err
	}
	if err := r.submit(ctx, append(ops, protect...)...); err != nil {
		return err
	}
	ops, size := nil, int64(0)
	for i, chunk := range chunks {
		if ops, err = r.appendIfMissing(ops, chunk); err != nil {
			return err
		}
		size += r.archive.chunks[chunk].size
		if len(ops) == 0 || i+1 < len(chunks) && size+r.archive.chunks[chunks[i+1]].size <= maxBatchBytes {
			continue
		}
		if err := r.submit(ctx, ops...); err != nil {
			return err
		}
		ops, size = nil, 0
	}
	return nil
}

// checkStore returns errStoreReplaced if the cluster has another store or list than the saved one.
// Once they are collected, a previous reader of the value can create them again, and so could
// choose the restored value. A wrong chunk is detected by its name when it is read.
func (r *restorer) checkStore(m *manifest.Manifest) error {
	for _, path := range []string{storePath(m), listPath(m)} {
		saved, err := r.archive.createChunkOp(path)
		if err != nil {
			return err
		}
		live := r.readReplicated(path)
		if live != nil && (!bytes.Equal(live.Data, saved.Data) || !slices.Equal(live.ACL, saved.ACL)) {
			return errStoreReplaced
		}
	}
	return nil
}

// appendIfMissing appends the create of a saved znode below tiers.PiecesPath, unless it exists.
func (r *restorer) appendIfMissing(ops []tiers.Op, path string) ([]tiers.Op, error) {
	_, err := r.Strong.ReadLocal(tiers.Query{Path: path, Caller: []tiers.Identity{identity.Super()}})
	if !errors.Is(err, tiers.ErrNoNode) {
		return ops, err
	}
	op, err := r.archive.createChunkOp(path)
	return append(ops, op), err
}

// sameValue reports whether the existing znode of c has the saved value. Each write of a large
// value has its own manifest, so different manifests of the same size are compared by content.
func (r *restorer) sameValue(ctx context.Context, c *change) (bool, error) {
	path := c.saved.Path
	live, isLarge := manifest.Read(path, c.live.Data)
	switch {
	case c.large == nil || !isLarge:
		return bytes.Equal(c.live.Data, c.saved.Data), nil
	case live.Size != c.large.Size:
		return false, nil
	case live.Store == c.large.Store && live.List == c.large.List:
		return true, nil
	}
	savedSum, liveSum := sha256.New(), sha256.New()
	err := large.Copy(ctx, savedChunks{archive: r.archive}, path, c.saved.Data, savedSum, nil, 0)
	if err == nil {
		err = large.Copy(ctx, r.Tier, path, c.live.Data, liveSum, nil, 0)
	}
	if errors.Is(err, large.ErrGone) {
		return false, nil
	}
	return bytes.Equal(savedSum.Sum(nil), liveSum.Sum(nil)), err
}

// savedChunks lets large.Copy, which only calls Read, fetch chunks from an Archive.
type savedChunks struct {
	tiers.Tier
	archive *Archive
}

func (s savedChunks) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	op, err := s.archive.createChunkOp(q.Path)
	if errors.Is(err, errChunksMissing) {
		err = tiers.ErrNoNode
	}
	return tiers.View{Data: op.Data}, err
}
