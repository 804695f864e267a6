package api

import "time"

// SubtreeOptions selects the subtree to restore from a backup, and how.
type SubtreeOptions struct {
	Path      string // the root of the subtree, without a trailing slash
	DryRun    bool   // report the result without changing anything
	Overwrite bool   // give existing znodes the backup's data and ACL
}

// SubtreeAction is what the restore of a subtree does with a znode.
type SubtreeAction string

// The actions of a restore.
const (
	SubtreeCreate    SubtreeAction = "create"    // it is missing
	SubtreeOverwrite SubtreeAction = "overwrite" // it differs, and gets the saved data and ACL
	SubtreeKeep      SubtreeAction = "keep"      // it differs, and stays as it is
	SubtreeUnchanged SubtreeAction = "unchanged" // it equals the saved znode
	SubtreeSkip      SubtreeAction = "skip"      // it is ephemeral now, or its parent is not restored
	SubtreeFail      SubtreeAction = "fail"      // the cluster rejects it
)

// SubtreeReport is the response of POST /v1/restore/subtree. It never contains values or password
// digests. Fields may be added.
type SubtreeReport struct {
	Path       string    `json:"path"`
	DryRun     bool      `json:"dry_run"`
	BackupZxid string    `json:"backup_zxid"`
	BackupTime time.Time `json:"backup_time"`

	// These fields count the znodes for each action. Created includes missing parents.
	Created     int `json:"created"`
	Overwritten int `json:"overwritten"`
	Kept        int `json:"kept"`
	Unchanged   int `json:"unchanged"`
	Skipped     int `json:"skipped"`
	Failed      int `json:"failed"`
	// KeptACLs counts the existing znodes whose ACL still differs from the saved one.
	KeptACLs int `json:"kept_acls"`
	// Ephemeral counts the subtree's ephemeral znodes in the backup, which are never restored.
	Ephemeral int `json:"ephemeral"`

	// Znodes lists the first znodes for each action other than SubtreeUnchanged, and UnlistedZnodes
	// counts the rest.
	Znodes         []SubtreeZnode `json:"znodes"`
	UnlistedZnodes int            `json:"unlisted_znodes"`
	// ACLs lists the first distinct ACLs that the restore writes. UnlistedACLs counts the znodes
	// that get another one.
	ACLs         []SubtreeACL `json:"acls"`
	UnlistedACLs int          `json:"unlisted_acls"`
	// Omitted describes persistent data that the backup lacks, if the subtree may be affected.
	Omitted string `json:"omitted,omitempty"`
}

// SubtreeZnode describes the result for one znode.
type SubtreeZnode struct {
	Path       string        `json:"path"`
	Action     SubtreeAction `json:"action"`
	ACL        string        `json:"acl"`                   // the saved ACL
	CurrentACL string        `json:"current_acl,omitempty"` // the existing ACL, if it differs
	Differs    []string      `json:"differs,omitempty"`     // "data", "acl" or "type"
	Reason     string        `json:"reason,omitempty"`      // why it is skipped or has failed
}

// SubtreeACL is an ACL that the restore of a subtree writes.
type SubtreeACL struct {
	ACL    string `json:"acl"`
	Znodes int    `json:"znodes"` // the number of znodes that get it
	First  string `json:"first"`  // the path of the first of them
}
