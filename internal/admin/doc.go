// Package admin implements the HTTP admin API and web console of a member or agent: health probes,
// Prometheus metrics, status, diagnostics, backups and membership changes.
//
// Package server connects this package to a node, and the CLI decodes responses such as [Status].
// [Handler] obtains its data from [Config], runs cluster operations on a [Node], and authorizes
// requests with [Access].
//
// Read these files first:
//
//   - endpoints.go has the table, with one row for each endpoint.
//   - row.go and privilege.go define the table's columns.
//   - chain.go routes a request to its row, and applies the row's rules.
//
// The handlers are in files by subject, here and in the packages httpapi, confighttp and
// discoveryhttp.
//
// Probes, metrics, /v1/status and /v1/debug keep responding while the member is stalled, for
// example by a deadlock or a hung disk, and report what it is blocked on.
package admin
