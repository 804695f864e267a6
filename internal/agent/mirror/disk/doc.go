// Package disk persists an agent's cache, so that the agent can serve reads after a restart even if
// no member is reachable.
//
// A [Disk] is a directory with an index and one file for each cached subtree. Files are checksummed
// and replaced atomically, so after a crash each holds either the new or the previous version. Each
// file records its cluster and the identity with which it was read. Data of another identity is
// never returned, and data of another cluster must not be served.
//
// Only one process at a time writes to a directory. Others can read it, and take over when the
// writer exits, so the old and new processes of a restart may overlap.
package disk
