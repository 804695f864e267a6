// Package trafficcmd implements "strata top", "strata traffic" and "strata limit".
package trafficcmd
