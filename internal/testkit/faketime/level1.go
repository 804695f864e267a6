//go:build !integration && !long

package faketime

// level1 equals longtest.Level1. That package defines flags, which coordtest must not add to the
// tests of applications.
const level1 = true
