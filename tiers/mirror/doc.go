// Package mirror keeps copies of parts of a tree in memory, for programs that are not members.
//
// A [Mirror] has a [Copy] for each prefix that is kept. A [tiers.Feeder] keeps it up to date: the
// tree itself at a member, the far end of a connection elsewhere. Batches of a feed are taken
// whole, so a copy is always what the tree was at one moment, and never goes back in time, also
// when its source changes.
//
// A copy answers reads from memory and says how old it is. What it can't answer with certainty it
// leaves to the tree: for example, whether a znode is missing or only not shown to this program.
// Watches are armed in the same step as the read that asks for them, and hear of each difference
// between two states, in the order of the tree's commits. Changes that follow each other faster
// than the feed tells them are one difference.
//
// [Over] puts copies in front of a whole tree: readonly and eventual paths that programs use are
// read and watched here, and all else goes to the tree. A session sees its own writes, and never an
// earlier state than before, wherever the answers come from. Watches that need an order across
// copies, one-shot watches and those of a [tiers.SessionWatcher], are armed at the member.
//
// A Mirror is a [tiers.Feeder] itself, so mirrors form trees. Everybody who listens to the same
// path with the same identity gets the same batches, and who is slow gets the latest state of each
// path.
package mirror
