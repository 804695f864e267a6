package membudget

// Allocated estimates how much heap an allocation of n bytes takes. Go rounds small allocations up
// to a size class, and large ones to whole pages.
func Allocated(n int) int64 {
	const maxSmall, page = 32 << 10, 8 << 10
	if n > maxSmall {
		return int64(n+page-1) / page * page
	}
	return int64(n + n/16 + 8)
}
