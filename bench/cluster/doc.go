// Package cluster runs Strata and its peers as local processes, and reads their resource use from
// /proc. It requires Linux.
package cluster
