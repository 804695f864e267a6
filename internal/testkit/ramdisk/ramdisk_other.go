//go:build !linux

package ramdisk

// Use does nothing on this platform.
func Use() {}

// Dir returns "" on this platform.
func Dir() string { return "" }
