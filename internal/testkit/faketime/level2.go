//go:build integration || long

package faketime

const level1 = false
