package subject

import (
	"strings"

	"github.com/revkv/kv/internal/base/shrink"
)

// A Tree is a trie that holds values under patterns, and finds those whose pattern matches a key.
// It has a node for each token, so a lookup visits only the branches that can match, however many
// patterns there are. It ignores the bounds of patterns. The zero Tree is empty.
//
//	root -a-> node    rest:   the values of a.>
//	          -b->    values: those of a.b
//	          -*->    values: those of a.*
type Tree[T comparable] struct{ root node[T] }

type node[T comparable] struct {
	tokens map[string]*node[T] // the children, including that for '*'
	peak   shrink.Peak         // of tokens
	values bag[T]              // of patterns that end here
	rest   bag[T]              // of patterns that continue with '>'
}

// Add adds a value under a pattern.
func (t *Tree[T]) Add(p Pattern, value T) { t.root.add(p.text, value) }

func (n *node[T]) add(text string, value T) {
	token, text, more := strings.Cut(text, ".")
	if token == ">" {
		n.rest.add(value)
		return
	}
	child := n.tokens[token]
	if child == nil {
		child = &node[T]{}
		if n.tokens == nil {
			n.tokens = map[string]*node[T]{}
		}
		n.tokens[token] = child
	}
	if more {
		child.add(text, value)
	} else {
		child.values.add(value)
	}
}

// Remove removes a value that was added under the same pattern.
func (t *Tree[T]) Remove(p Pattern, value T) { t.root.remove(p.text, value) }

func (n *node[T]) remove(text string, value T) {
	token, text, more := strings.Cut(text, ".")
	if token == ">" {
		n.rest.remove(value)
		return
	}
	child := n.tokens[token]
	if more {
		child.remove(text, value)
	} else {
		child.values.remove(value)
	}
	if len(child.tokens) == 0 && len(child.values.list) == 0 && len(child.rest.list) == 0 {
		delete(n.tokens, token)
		n.tokens = shrink.Map(n.tokens, &n.peak)
	}
}

// Match calls f for each value whose pattern matches key.
func (t *Tree[T]) Match(key string, f func(T)) { t.root.covering(key, f) }

// Covering calls f for each value whose pattern matches every key that p matches.
func (t *Tree[T]) Covering(p Pattern, f func(T)) { t.root.covering(p.text, f) }

// covering calls f for the values below n whose patterns cover text, a key or a pattern.
func (n *node[T]) covering(text string, f func(T)) {
	for _, value := range n.rest.list {
		f(value)
	}
	if len(n.tokens) == 0 || text == ">" {
		return
	}
	token, text, more := strings.Cut(text, ".")
	children := [2]*node[T]{n.tokens["*"]}
	if token != "*" {
		children[1] = n.tokens[token]
	}
	for _, child := range children {
		switch {
		case child == nil:
		case more:
			child.covering(text, f)
		default:
			for _, value := range child.values.list {
				f(value)
			}
		}
	}
}
