// This file makes the directory a separate module, which keeps the fixtures out of the download of
// github.com/strata-coord/strata. The module has no code.
module github.com/strata-coord/strata/e2e/releases/testdata

go 1.27.0
