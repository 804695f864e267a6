//go:build !integration && !long

package longtest

const level1 = true
