package jsonedit

import "slices"

// A program can insert, remove, move and change the elements of an array, so an index does not
// identify an element across an edit: a changed element looks like one that has replaced it. An
// element is recognized if it is unchanged, or by a unique ID, or without one by a unique name.

// A pairing maps the old index of each element to its index after the edit, or to unpaired.
type pairing []int

const unpaired = -1

// inverse maps the new index of each of n elements to its index before the edit, or to unpaired.
func (p pairing) inverse(n int) []int {
	origins := slices.Repeat([]int{unpaired}, n)
	for from, to := range p {
		if to != unpaired {
			origins[to] = from
		}
	}
	return origins
}

// pair matches the elements before an edit with those after it. doubts has the old indexes of the
// elements whose match, or lack of one, may be wrong.
//
// An element that is not recognized may be any new one, unless its ID is gone. Even then it is in
// doubt if the new element at its index differs only in the ID.
func pair(before, after []*node) (pairs pairing, doubts []int) {
	pairs, doubts = pairEqual(before, after)
	if !slices.Contains(pairs, unpaired) {
		return pairs, doubts
	}
	type census struct{ olds, news, newIndex int }
	identities, counts := make([]clue, len(before)), make(map[clue]census, len(before))
	for from, element := range before {
		identities[from] = identityOf(element)
		c := counts[identities[from]]
		c.olds++
		counts[identities[from]] = c
	}
	for to, from := range pairs.inverse(len(after)) {
		element := after[to]
		if from != unpaired {
			element = before[from] // which is equal, and parsed already
		}
		identity := identityOf(element)
		c := counts[identity]
		counts[identity] = census{c.olds, c.news + 1, to}
	}
	for from, identity := range identities {
		if c := counts[identity]; identity.text != "" && c.olds == 1 && c.news == 1 {
			pairs[from] = c.newIndex
		}
	}

	origins, hasNew := pairs.inverse(len(after)), false
	for to, from := range origins {
		hasNew = hasNew || from == unpaired && after[to].text != "null"
	}
	for from, element := range before {
		if pairs[from] != unpaired || !hasNew || element.isScalar() {
			continue
		}
		isGone := element.id() != "" && counts[identities[from]].news == 0
		isSucceeded := from < len(after) && origins[from] == unpaired
		if !isGone || isSucceeded && withoutID(element) == withoutID(after[from]) {
			doubts = append(doubts, from)
		}
	}
	return pairs, doubts
}

// pairEqual pairs the unchanged elements, and equal ones in their order. Equal elements are in doubt
// if their number changes, because the program may have removed or inserted any of them. Only a
// further one after them is certain, if they keep their indexes.
func pairEqual(before, after []*node) (pairs pairing, doubts []int) {
	pairs = slices.Repeat(pairing{unpaired}, len(before))

	// Most elements keep their index, so only the other values get a group (BenchmarkEdit).
	type group struct{ olds, news []int }
	groups := map[string]*group{}
	for _, elements := range [][]*node{before, after} {
		for i, element := range elements {
			if i >= min(len(before), len(after)) || !before[i].equals(after[i]) {
				groups[element.text] = &group{}
			}
		}
	}
	for to, element := range after {
		if g := groups[element.text]; g != nil {
			g.news = append(g.news, to)
		}
	}
	for from, element := range before {
		g := groups[element.text]
		if g == nil {
			pairs[from] = from
			continue
		}
		if len(g.olds) < len(g.news) {
			pairs[from] = g.news[len(g.olds)]
		}
		g.olds = append(g.olds, from)
	}
	for from, element := range before {
		g := groups[element.text]
		if g == nil || g.olds[0] != from || len(g.news) == 0 || len(g.news) == len(g.olds) {
			continue
		}
		if len(g.news) < len(g.olds) || !slices.Equal(g.olds, g.news[:len(g.olds)]) {
			doubts = append(doubts, g.olds...)
		}
	}
	return pairs, doubts
}

// identityOf returns the ID of an element, or else its name. The text is empty if it has neither.
func identityOf(element *node) clue {
	if id := element.label("id"); id != "" {
		return clue{sameID, id}
	}
	return clue{sameName, element.label("name")}
}

// withoutID returns the text of an element without the value of its ID.
func withoutID(element *node) string {
	id := element.memberInAnyCase("id")
	if id == nil {
		return element.text
	}
	start := id.offset - element.offset
	return element.text[:start] + element.text[start+len(id.text):]
}
