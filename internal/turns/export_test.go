package turns

func NewPool(slots int) *Pool { return &Pool{free: slots} }
func (p *Pool) TryTake() bool { return p.NewQueue().tryTake() }
func (p *Pool) Release()      { p.release() }
