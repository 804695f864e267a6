// Package daemon implements "strata serve" and "strata agent" on top of package server.
package daemon
