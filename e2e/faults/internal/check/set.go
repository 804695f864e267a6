package check

// checkSet verifies that each listing contains every acknowledged element exactly once, and no
// element that was rejected, never sent or rolled back.
func checkSet(adds, lists History, r *rollback) *Violation {
	for _, list := range lists {
		if list.Status != OK {
			continue
		}
		counts := make(map[string]int)
		for _, element := range list.Elements {
			counts[element]++
		}
		for _, add := range adds {
			switch count := counts[add.Value]; {
			case count > 1:
				return violation("duplicate write", add, list)
			case count == 0 && add.Status == OK && add.precedes(list) && !r.mayDiscard(add):
				return violation("lost write", add, list)
			case count == 1 && add.Status == Failed:
				return violation("phantom write", add, list)
			case count == 1 && r.mustDiscard(add) && r.restore.precedes(list):
				return violation("write survived restore", r.backup, add, r.restore, list)
			}
			delete(counts, add.Value)
		}
		for _, element := range list.Elements {
			if counts[element] > 0 {
				list.Value = element
				return violation("phantom write", list)
			}
		}
	}
	return nil
}

func (r *rollback) mayDiscard(op Op) bool {
	return r != nil && !op.precedes(r.backup) && !r.restore.precedes(op)
}

func (r *rollback) mustDiscard(op Op) bool {
	return r != nil && r.backup.precedes(op) && op.precedes(r.restore)
}
