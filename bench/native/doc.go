// Package native generates load through Strata's Go API, on embedded members or an embedded agent.
// Its results include the CPU time of the callers.
package native
