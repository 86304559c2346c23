package swarm

// timer is the time, in ms since 1970, at which a member has something to do.
type timer struct {
	due int64
	m   *member
}

// agenda is a 4-ary heap of timers. It stores the times itself, because reading them from the members would miss the cache. An entry cannot
// be moved: an earlier timer is added as a new entry, and the old one is skipped.
type agenda []timer

const arity = 4

func (a *agenda) push(m *member, due int64) {
	*a = append(*a, timer{due, m})
	h, i := *a, len(*a)-1
	for i > 0 && h[(i-1)/arity].due > due {
		h[i] = h[(i-1)/arity]
		i = (i - 1) / arity
	}
	h[i] = timer{due, m}
}

func (a *agenda) pop() {
	last := (*a)[len(*a)-1]
	if *a = (*a)[:len(*a)-1]; len(*a) > 0 {
		(*a)[0].m = last.m
		a.postpone(last.due)
	}
}

// postpone moves the first timer to a later time.
func (a agenda) postpone(due int64) {
	x := timer{due, a[0].m}
	i := 0
	for {
		first := arity*i + 1
		if first >= len(a) {
			break
		}
		least := first
		for k := first + 1; k < min(first+arity, len(a)); k++ {
			if a[k].due < a[least].due {
				least = k
			}
		}
		if a[least].due >= x.due {
			break
		}
		a[i] = a[least]
		i = least
	}
	a[i] = x
}
