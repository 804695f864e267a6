package datadir

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
)

// ClusterFile holds the ClusterIdentity. Releases that predate it ignore it.
const ClusterFile = "cluster.json"

const clusterFormat = 1

// ClusterIdentity is a member's identity within its cluster. It duplicates data of the replicated
// tree, so that a starting member has it before it contacts any peer, and without a quorum. It is
// first written when the member has been assigned its number.
type ClusterIdentity struct {
	// Member is the random ID of the data directory that this file belongs to; see Meta.Identity.
	Member string `json:"member"`
	// Cluster is ClusterID(Key). It is empty after a recovery, until the next start reads the new
	// cluster's key from the tree.
	Cluster string `json:"cluster,omitempty"`
	// Key is the cluster's secret. The first leader generates it, and it never changes.
	Key []byte `json:"key,omitempty"`
	// Number is the member's permanent server ID. If it is 0, the ID must be read from the
	// replicated tree.
	Number uint32 `json:"number,omitempty"`
	// Settings are the encoded cluster-wide settings.
	Settings json.RawMessage `json:"settings,omitempty"`
}

// clusterEnvelope is the format of ClusterFile.
type clusterEnvelope struct {
	Format int `json:"format"`
	// Sum is the hexadecimal CRC-32C of Identity in compact JSON.
	Sum      string          `json:"crc32c"`
	Identity json.RawMessage `json:"identity"`
}

// ClusterID derives a cluster's public ID from its secret key. It returns "" for an empty key.
func ClusterID(key []byte) string {
	if len(key) == 0 {
		return ""
	}
	sum := sha256.Sum256(append([]byte("strata cluster "), key...))
	return hex.EncodeToString(sum[:8])
}

func checksum(compact []byte) string {
	return fmt.Sprintf("%08x", crc32.Checksum(compact, crc32.MakeTable(crc32.Castagnoli)))
}

func encodeIdentity(c *ClusterIdentity) ([]byte, error) {
	b, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("coord: encode %s: %w", ClusterFile, err)
	}
	b, err = json.MarshalIndent(
		&clusterEnvelope{Format: clusterFormat, Sum: checksum(b), Identity: b},
		"",
		"  ",
	)
	if err != nil {
		return nil, fmt.Errorf("coord: encode %s: %w", ClusterFile, err)
	}
	return append(b, '\n'), nil
}

// DecodeIdentity parses the content of ClusterFile, and verifies that it belongs to the data
// directory with the given Meta.Identity.
func DecodeIdentity(b []byte, member string) (*ClusterIdentity, error) {
	var t clusterEnvelope
	if err := json.Unmarshal(b, &t); err != nil {
		return nil, err
	}
	if t.Format != clusterFormat {
		return nil, fmt.Errorf("format %d is not supported by this version", t.Format)
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, t.Identity); err != nil {
		return nil, err
	}
	if checksum(compact.Bytes()) != t.Sum {
		return nil, errors.New("the checksum does not match")
	}
	c := new(ClusterIdentity)
	if err := json.Unmarshal(t.Identity, c); err != nil {
		return nil, err
	}
	switch {
	case c.Member != member:
		return nil, fmt.Errorf("the file belongs to a different data directory than this %s",
			MetaFile)
	case c.Cluster != ClusterID(c.Key):
		return nil, errors.New("the cluster ID does not match the cluster's secret")
	}
	return c, nil
}

// Cluster returns the stored identity, or nil if there is none. The caller must not modify it.
func (d *Dir) Cluster() *ClusterIdentity { return d.cluster }

// Settings returns the stored cluster-wide settings, or nil if there are none.
func (d *Dir) Settings() []byte {
	if d.cluster == nil {
		return nil
	}
	return d.cluster.Settings
}

// readIdentity loads ClusterFile. A corrupt file is an error although the log could rebuild it,
// because without the file a member that has lost its log looks like a new one.
func (d *Dir) readIdentity() error {
	path := filepath.Join(d.path, ClusterFile)
	b, err := os.ReadFile(path)
	d.cluster = nil
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("coord: read %s: %w", path, err)
	}
	if d.cluster, err = DecodeIdentity(b, d.meta.Identity); err != nil {
		if lost := d.CheckState(); lost != nil {
			return lost
		}
		return fmt.Errorf(
			"coord: %s: %w: %w: restore the file from a backup, or remove it so that the next start rebuilds it from the Raft log",
			path,
			ErrCorruptDir,
			err,
		)
	}
	return nil
}

// SaveIdentity writes ClusterFile atomically and durably, and retains c.
func (d *Dir) SaveIdentity(c *ClusterIdentity) error {
	c.Member = d.Meta().Identity
	b, err := encodeIdentity(c)
	if err != nil {
		return err
	}
	if err := d.write(ClusterFile, b); err != nil {
		return err
	}
	d.cluster = c
	return nil
}

// CheckState returns ErrLostState if the Raft log or the stable store is missing. Call it for a
// member that has belonged to a cluster, which would otherwise start empty and forget what it has
// acknowledged. It modifies nothing; the strong tier validates the files' contents.
func (d *Dir) CheckState() error {
	for _, name := range []string{"log", "stable.db"} {
		path := filepath.Join(d.path, StrongDir, name)
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return d.LostStateError(path + " is missing")
		}
	}
	return nil
}

// LostStateError returns ErrLostState with a message that explains how the missing Raft state was
// detected and how to recover.
func (d *Dir) LostStateError(what string) error {
	alone := "restore a backup into an empty directory"
	if _, err := os.Stat(filepath.Join(d.path, StrongDir)); err == nil {
		alone = "run strata recover to continue from the remaining data, or " + alone
	}
	return fmt.Errorf("coord: %s: %w: %s, but %s shows that the member belonged to a cluster: check that its volumes are mounted, and put the files back; if they are gone and the other members have a quorum, move the whole directory away and start with an empty one and --join; if no other member has the data, %s", d.path, ErrLostState, what, ClusterFile, alone)
}
