// Package datacmd implements the commands for znodes, ACLs and locks.
package datacmd
