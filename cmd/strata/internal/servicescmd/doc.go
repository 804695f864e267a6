// Package servicescmd implements "strata services" and its subcommands.
package servicescmd
