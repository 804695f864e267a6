//go:build !linux

package ramdisk

// Use does nothing on this platform.
func Use() {}
