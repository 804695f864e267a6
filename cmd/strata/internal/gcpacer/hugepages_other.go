//go:build !linux

package gcpacer

func mapHeap()         {}
func adviseHugePages() {}
