// Package driver runs the commands of the discovery scenario against one system. It reads one
// command per line. Each response consists of the command's name and its durations in nanoseconds:
//
//	open CALLERS INSTANCES   register instances 0 to INSTANCES-1, and start CALLERS watchers
//	add N, change N, drop N  register, move or remove instance N; returns the time until all
//	                         callers have received the change
//	lookup TIMES             pick an instance TIMES times in one caller; returns the total time
//	close                    close the callers
//	fill N                   register N instances of another service; returns the times until all
//	                         are acknowledged, and until they are visible at every server
//	clear                    remove those instances
//
// bench/discovery/java/Driver.java implements the same protocol. This package is a separate module
// without dependencies, because the drivers of both Strata and etcd import it.
package driver
