module github.com/strata-coord/strata/bench/discovery/driver

go 1.27.0
