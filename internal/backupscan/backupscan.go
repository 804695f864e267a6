// Package backupscan defines the types with which a member reads a backup one znode at a time.
package backupscan

import (
	"io"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Znode is a znode in a backup.
type Znode struct {
	Path      string
	Data      []byte
	ACL       []tiers.ACL
	Stat      tiers.Stat // without the fields that depend on the children
	Container bool
	Implicit  bool // see tiers.Implicit
	TTL       time.Duration
	Counter   int32 // the next sequence number; 0 if the znode never had a child, or is eventual
}

// Visitor receives the contents of a backup. They are unverified until the scan has succeeded. An
// error from a callback stops the scan.
type Visitor struct {
	// Attachment is called first, unless the backup has no attachment.
	Attachment func(io.Reader) error
	// Znode is called for each znode of the replicated tree, in no particular order. It must not
	// retain Data.
	Znode func(*Znode) error
}

// Summary describes the replicated tree of a backup.
type Summary struct {
	Zxid     tiers.Zxid
	At       int64     // the timestamp of the last log entry in Unix milliseconds, or 0
	Settings []byte    // the encoded cluster settings; empty in a backup of feature level 0
	Taken    time.Time // the start of the backup
}

// OverLimit starts the description of the omitted data in a backup whose eventual znodes have
// exceeded their limit. Backups store this text, so it must not change.
const OverLimit = "the znodes of eventual routes that no ACL protects"
