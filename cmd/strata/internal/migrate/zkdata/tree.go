package zkdata

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

const (
	configPath = "/zookeeper/config"
	quotaRoot  = "/zookeeper/quota"
	statsName  = "/zookeeper_stats"
)

// node is a znode as ZooKeeper stores it.
type node struct {
	data                []byte
	acl                 []tiers.ACL // nil if the snapshot's ACL table lacks the znode's key
	czxid, mzxid, pzxid tiers.Zxid
	ctime, mtime        int64
	owner               tiers.SessionID // also encodes containers and TTLs
	version, aversion   int32
	creates             int32
}

// Tree is the state of a ZooKeeper server.
type Tree struct {
	// Zxid identifies the last transaction.
	Zxid     tiers.Zxid
	Sessions migration.Sessions

	nodes map[string]*node
	owned map[tiers.SessionID]map[string]bool // paths by node.owner
	// unknownACL holds the paths of znodes whose ACL is unknown, and quotaStats the paths of the
	// znodes in which ZooKeeper records quota usage.
	unknownACL, quotaStats map[string]bool
	// dirty has the paths that changed since the last Convert. It is nil before the first.
	dirty map[string]bool
	// digest is ZooKeeper's digest of the tree. asciiDigest is that of a JVM whose default charset
	// is ASCII, which some releases use to encode the paths.
	digest, asciiDigest uint64
	mismatch            bool // the last transaction has a digest, and it differs
	verified            bool // the last transaction has a digest, and it matches
	skewed              bool // ZooKeeper's digests have been wrong since a child counter overflowed
	// exact is set once the replay is past all changes that the fuzzy snapshot may already contain.
	// From then on, every transaction must be consistent with the tree, and conflict describes the
	// first one that is not.
	exact    bool
	conflict string
}

func newTree(zxid tiers.Zxid) *Tree {
	return &Tree{
		Zxid: zxid, Sessions: make(migration.Sessions), nodes: make(map[string]*node),
		owned:      make(map[tiers.SessionID]map[string]bool),
		unknownACL: make(map[string]bool), quotaStats: make(map[string]bool),
	}
}

// initialTree returns the tree that precedes the first transaction.
func initialTree() *Tree {
	t := newTree(0)
	for _, path := range []string{"/", "/zookeeper", quotaRoot} {
		t.set(path, &node{data: []byte{}, acl: tiers.OpenACL})
	}
	return t
}

// Znodes returns the number of znodes.
func (t *Tree) Znodes() int { return len(t.nodes) }

// Has reports whether the znode at path exists.
func (t *Tree) Has(path string) bool { return t.nodes[path] != nil }

// Verified reports whether ZooKeeper recorded a digest for the last transaction, and it matches.
func (t *Tree) Verified() bool { return t.verified }

func (t *Tree) compareDigest(want uint64) {
	t.verified = want == t.digest || want == t.asciiDigest
	t.mismatch = !t.verified
}

// set stores n at path, or deletes the znode if n is nil. n must not be modified afterwards.
func (t *Tree) set(path string, n *node) {
	if old := t.nodes[path]; old != nil {
		sum, ascii := old.checksums(path)
		t.digest, t.asciiDigest = t.digest-sum, t.asciiDigest-ascii
		delete(t.owned[old.owner], path)
		if len(t.owned[old.owner]) == 0 {
			delete(t.owned, old.owner)
		}
		delete(t.unknownACL, path)
	}
	if t.dirty != nil {
		t.dirty[path] = true
	}
	if n == nil {
		delete(t.nodes, path)
		delete(t.quotaStats, path)
		return
	}
	t.nodes[path] = n
	sum, ascii := n.checksums(path)
	t.digest, t.asciiDigest = t.digest+sum, t.asciiDigest+ascii
	if n.owner != 0 {
		if t.owned[n.owner] == nil {
			t.owned[n.owner] = make(map[string]bool)
		}
		t.owned[n.owner][path] = true
	}
	if n.acl == nil {
		t.unknownACL[path] = true
	}
	if strings.HasPrefix(path, quotaRoot+"/") && strings.HasSuffix(path, statsName) {
		t.quotaStats[path] = true
	}
}

// update applies change to the znode at path, if there is one. A fuzzy snapshot lacks the znodes
// that a later transaction deletes.
func (t *Tree) update(path string, change func(n *node)) {
	if old := t.nodes[path]; old != nil {
		n := *old
		change(&n)
		t.set(path, &n)
	}
}

// checksums returns the znode's contributions to Tree.digest and Tree.asciiDigest.
func (n *node) checksums(path string) (sum, ascii uint64) {
	switch {
	case strings.HasPrefix(path, "/zookeeper/"):
		return 0, 0
	case path == "/":
		path = ""
	}
	stat := make([]byte, 0, 60)
	for _, v := range []int64{int64(n.czxid), int64(n.mzxid), int64(n.pzxid), n.ctime, n.mtime} {
		stat = binary.BigEndian.AppendUint64(stat, uint64(v))
	}
	for _, v := range []int32{n.version, n.creates, n.aversion} {
		stat = binary.BigEndian.AppendUint32(stat, uint32(v))
	}
	stat = binary.BigEndian.AppendUint64(stat, uint64(n.owner))
	checksum := func(path string) uint64 {
		crc := crc32.Update(crc32.ChecksumIEEE([]byte(path)), crc32.IEEETable, n.data)
		return uint64(crc32.Update(crc, crc32.IEEETable, stat))
	}
	sum = checksum(path)
	replaced := strings.Map(func(r rune) rune {
		if r >= utf8.RuneSelf {
			return '?'
		}
		return r
	}, path)
	if replaced == path {
		return sum, sum
	}
	return sum, checksum(replaced)
}
