// Package cli holds the code that all strata commands share: connections to the cluster and the
// admin API, logins, output, help, usage errors and exit codes.
package cli
