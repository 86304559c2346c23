package problem

import "github.com/rootd/rootd/transport/human"

// MostShown is how many problems of a numerous kind an operator sees in one list.
const MostShown = 5

// IsNumerous reports whether there can be a problem of this kind for each network or device.
func (k *Kind) IsNumerous() bool { return k.more != "" }

// Shorten keeps the first problems of each numerous kind, and replaces the others by one that counts them. That one has no subject.
//
// Sources return all their problems. Only a list that is shown or sent is shortened, because a problem that is missing seems to have ended.
func Shorten(all []Problem, most int) (short []Problem) {
	total, seen := map[string]int{}, map[string]int{}
	for _, p := range all {
		total[p.Code]++
	}
	for _, p := range all {
		seen[p.Code]++
		switch kind := p.Kind(); {
		case !kind.IsNumerous() || seen[p.Code] <= most:
			short = append(short, p)
		case seen[p.Code] == most+1:
			rest := kind.Newf("", kind.more, human.Count(total[p.Code]-most))
			rest.Member = p.Member
			short = append(short, rest)
		}
	}
	return short
}

// ForUpgrade returns the problems that are declared with [StatusProblems]. An upgrade compares the lists of two versions, and takes a
// problem that only one of them has for a new one. So this list is cut exactly as members of feature level 6 cut it.
func ForUpgrade(all []Problem) (compared []Problem) {
	const mostOfNetworks = 4
	ofNetworks, more := 0, 0
	for _, p := range In(all, StatusProblems) {
		if p.Is(TakeoverFailing) || p.Is(DevicesWithoutAddress) || p.Is(ServiceWithoutRoute) {
			ofNetworks++
			if ofNetworks > mostOfNetworks {
				if p.Is(DevicesWithoutAddress) {
					more++
				}
				continue
			}
		}
		compared = append(compared, p)
	}
	if more > 0 {
		compared = append(compared, DevicesWithoutAddress.Newf("", "more networks with authorized devices without an address: %d", more))
	}
	return compared
}
