//go:build !race

package faketime

func serializeTimers() (restore func()) { return func() {} }
