package tiers

// storedReceipt is the form in which a Pending holds its Receipt. The View takes four fifths of a
// Receipt and is empty for writes, so it is allocated only when needed.
type storedReceipt struct {
	zxid    Zxid
	results []Result
	write   WriteID
	view    *View // nil represents the zero View
	seq     Seq
	decided Seq
}

// store copies r to s, which must be zero.
func (s *storedReceipt) store(r *Receipt) {
	s.zxid, s.results, s.write, s.seq = r.Zxid, r.Results, r.Write, r.Seq
	s.decided = r.Decided
	if !r.View.isZero() {
		s.view = new(View)
		*s.view = r.View
	}
}

func (s *storedReceipt) load() (r Receipt) {
	r.Zxid, r.Results, r.Write, r.Seq = s.zxid, s.results, s.write, s.seq
	r.Decided = s.decided
	if s.view != nil {
		r.View = *s.view
	}
	return r
}

func (v *View) isZero() bool {
	return v.Zxid == 0 && v.Staleness == 0 && v.Data == nil && v.Children == nil && v.Count == 0 &&
		!v.Armed && !v.Unchecked && !v.HasTTL && !v.MarksTTLs && v.ACL == nil && v.Stat == Stat{} &&
		v.History == nil && v.Losses == nil && v.Seq == 0 && v.Parts == nil && v.Page == nil &&
		v.Changes == nil
}
