// Package clustercmd implements the commands that operate a cluster: status, membership, routes,
// upgrades, backups, recovery and credentials.
package clustercmd
