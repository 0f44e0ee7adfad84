package jsonedit

import "slices"

// A clue is something that a new object would share with a removed one, if it were that object after a
// move. A clue only rejects an edit. It never gives an object the members of another.
type clue struct {
	kind clueKind
	text string
}

type clueKind int

const (
	sameValue clueKind = iota
	sameID
	sameName
	sameKey
	sameType          // of any new object
	sameTypeInAnArray // of a new element
)

// The names of an object's members stand for its type. An object without members can be of any type,
// because a codec may omit empty fields. These texts stand for that, and no name is invalid UTF-8.
const (
	anyType     = "\xffany"     // every arrival has it, and an empty departure seeks it
	unknownType = "\xffunknown" // an empty arrival has it, and every departure seeks it
)

// clues returns the clues of which one shows that a new object may be d. If nothing identifies an
// object in both places, any object of its type may be it. Only the key of a map identifies it: the
// value of a field, such as a draft, can be that of another field after the edit. hasKeys says that
// d is a map, or an entry of one.
func (d departure) clues(hasKeys bool) []clue {
	n := d.known
	clues, kind := []clue{{sameValue, n.text}}, sameType
	switch {
	case n.id() != "":
		return append(clues, clue{sameID, n.id()})
	case hasKeys && n.parent.isObject():
		clues, kind = append(clues, clue{sameKey, n.name}), sameTypeInAnArray
	case n.parent.isObject():
		clues = append(clues, clue{sameKey, n.name})
	case n.label("name") != "":
		return append(clues, clue{sameName, n.label("name")})
	}
	clues = append(clues, clue{kind, unknownType})
	return append(clues, typeOf(n, kind, anyType)...)
}

// clues returns all that a departure may seek in a.
func (a arrival) clues() []clue {
	n := a.edited
	clues := []clue{{sameValue, n.text}}
	if a.isChange {
		return clues
	}
	clues = append(clues, clue{sameID, n.id()}, clue{sameName, n.label("name")}, clue{sameType, anyType})
	clues = append(clues, typeOf(n, sameType, unknownType)...)
	if n.parent.isObject() {
		return append(clues, clue{sameKey, n.name})
	}
	clues = append(clues, clue{sameTypeInAnArray, anyType})
	return append(clues, typeOf(n, sameTypeInAnArray, unknownType)...)
}

// typeOf returns a clue for each member of an object, or the one with the text ifEmpty.
func typeOf(object *node, kind clueKind, ifEmpty string) (clues []clue) {
	if len(object.members()) == 0 {
		return []clue{{kind, ifEmpty}}
	}
	for _, member := range object.members() {
		clues = append(clues, clue{kind, member.name})
	}
	return clues
}

// rejectUncertainMoves fails the edit if a removed object has a loss, and may be a new one. The parts
// of a removed object are compared with those of a new one only by ID, because their holders have been
// judged: a new user has an address, like a removed one.
func (m *merger) rejectUncertainMoves() {
	s := &m.moves
	inAny, inOuter := map[clue]bool{}, map[clue]bool{}
	for _, a := range s.arrivals {
		if s.hasArrived(a.edited) {
			continue
		}
		isInner := s.isInner(a.edited)
		for _, c := range a.clues() {
			inAny[c] = true
			if !isInner || c.kind == sameID {
				inOuter[c] = true
			}
		}
	}
	for _, d := range s.departures {
		if s.isKept(d) {
			continue
		}
		found := inAny
		if s.isInner(d.stored) {
			found = inOuter
		}
		clues := d.clues(m.isEntry(d.known) || m.isMapInField(d.known))
		if successor := s.successors[d.stored]; successor != nil && !s.hasArrived(successor) {
			m.reject(d.stored, d.known, "changed or replaced")
		} else if slices.ContainsFunc(clues, func(c clue) bool { return found[c] }) {
			m.reject(d.stored, d.known, "moved")
		}
	}
}
