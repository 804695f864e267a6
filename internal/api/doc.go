// Package api defines the JSON types and the syntax that the admin API and the CLI share. Package
// admin has the types that applications may use.
package api
