package sharding

// shardSet is a set of shards with constant-time updates and a deterministic order. The zero value
// is empty.
type shardSet struct {
	list  []int
	index map[int]int
}

func (s *shardSet) add(shard int) {
	if _, ok := s.index[shard]; ok {
		return
	}
	if s.index == nil {
		s.index = make(map[int]int)
	}
	s.index[shard] = len(s.list)
	s.list = append(s.list, shard)
}

func (s *shardSet) remove(shard int) {
	i, ok := s.index[shard]
	if !ok {
		return
	}
	last := s.list[len(s.list)-1]
	s.list[i], s.index[last] = last, i
	s.list = s.list[:len(s.list)-1]
	delete(s.index, shard)
}
