package coord

import "github.com/strata-coord/strata/internal/datadir"

// Reasons why a data directory is rejected.
var (
	// ErrForeignDir indicates that the directory contains files that are not Strata's, or that
	// it belongs to an instance with Role Auto and was opened as a member's, or the reverse.
	ErrForeignDir = datadir.ErrForeignDir
	// ErrZooKeeperData indicates that a new member's directory, or its parent, contains the data of
	// a ZooKeeper server, which the member would not load. It matches ErrForeignDir.
	ErrZooKeeperData = datadir.ErrZooKeeperData
	// ErrCorruptDir indicates that a file in the directory is corrupt.
	ErrCorruptDir = datadir.ErrCorruptDir
	// ErrDirInUse indicates that another process has locked the directory.
	ErrDirInUse = datadir.ErrDirInUse
	// ErrOtherName indicates that the directory belongs to a member with a different name.
	ErrOtherName = datadir.ErrOtherName
	// ErrLostState indicates that the member belonged to a cluster, but its Raft log is missing.
	ErrLostState = datadir.ErrLostState
	// ErrLeft indicates that the directory's member has permanently left its cluster.
	ErrLeft = datadir.ErrLeft
	// ErrOldProgram indicates that the cluster or the data directory has been upgraded to features
	// that this binary is too old to support.
	ErrOldProgram = datadir.ErrOldProgram
)

// StoredName returns the name of the member, or the instance with Role Auto, that owns the data
// directory dir. It returns "" if dir is not a data directory or is unreadable; [Open] reports the
// cause. It neither locks nor modifies dir.
func StoredName(dir string) string { return datadir.StoredName(dir) }
