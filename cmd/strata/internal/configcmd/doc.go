// Package configcmd implements "strata config" and its subcommands.
package configcmd
