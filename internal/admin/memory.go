package admin

import "fmt"

// MemoryBudget describes how much data a member may hold. Sizes are in bytes.
type MemoryBudget struct {
	Limit int64 `json:"limit_bytes"` // this member's memory limit, or 0 if it has none
	Data  int64 `json:"data_bytes"`  // estimated memory of all znodes and their version history
	// Budget is the size of Data above which writes are rejected, and LimitedBy is the member whose
	// limit determines it. Budget is 0 if neither this member nor a voter has a limit.
	Budget    int64  `json:"budget_bytes"`
	LimitedBy string `json:"limited_by,omitempty"`
	// Exempt reports that this member's limit is not enforced, because it was derived from the
	// environment and the existing data is too large for it.
	Exempt bool `json:"exempt,omitempty"`
	// History is the part of Data that holds previous versions of znodes, including the chunks of
	// old large values.
	History int64 `json:"history_bytes"`
}

// memoryNoticePercent is the use of the budget from which the status has a warning.
const memoryNoticePercent = 80

// warnings returns the entries of Status.Warnings for the memory budget. m may be nil.
func (m *MemoryBudget) warnings() []string {
	if m == nil || m.Budget == 0 {
		return nil
	}
	percent := 100 * m.Data / m.Budget
	history := ""
	if mib := m.History >> 20; mib > 0 {
		history = fmt.Sprintf("; %d MiB of the data are version history", mib)
	}
	switch {
	case m.Exempt:
		return []string{fmt.Sprintf("the data uses %d%% of the memory budget of %d MiB, which is therefore not enforced: raise this member's memory limit or delete znodes, or it may run out of memory%s",
			percent, m.Budget>>20, history)}
	case percent >= memoryNoticePercent:
		return []string{fmt.Sprintf("the data uses %d%% of the memory budget of %d MiB, above which writes that add data are rejected: raise the memory limit of member %s or delete znodes%s",
			percent, m.Budget>>20, m.LimitedBy, history)}
	}
	return nil
}
