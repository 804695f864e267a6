package gcpacer

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// heapSpan is how far from a known heap object a memory mapping may lie and still count as part of
// the Go heap.
const heapSpan = 1 << 30

// mapHeap makes the runtime map the address range that a small heap grows into, without touching
// it, so that adviseHugePages can cover the range before its first page fault.
func mapHeap() {
	runtime.KeepAlive(make([]byte, defaultHeadroom*3/2))
	runtime.GC()
}

// adviseHugePages requests transparent huge pages for the heap, on systems that provide them only
// on request. They avoid most TLB misses, which are especially slow in virtual machines. The advice
// covers only memory that is already mapped, so it is repeated after each collection. Errors are
// ignored, because they affect only speed.
func adviseHugePages() {
	if strings.Contains(os.Getenv("GODEBUG"), "disablethp=1") {
		return
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return
	}
	object := uintptr(unsafe.Pointer(unsafe.SliceData(maps))) // maps is on the heap
	for line := range strings.Lines(string(maps)) {
		var start, end uintptr
		_, err := fmt.Sscanf(line, "%x-%x rw-p", &start, &end)
		anonymous := len(strings.Fields(line)) == 5 || strings.Contains(line, "[anon: Go: heap]")
		if err == nil && anonymous && start < object+heapSpan && object < end+heapSpan {
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_HUGEPAGE)
		}
	}
}
