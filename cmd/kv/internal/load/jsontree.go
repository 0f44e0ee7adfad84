package load

import (
	"encoding/json/jsontext"
	"fmt"
	"io"
	"math"
	"strings"
)

// The tree of a JSON file ends at the fields or items of the selected value, because a whole one
// takes twenty times the size of a usual file. Their content is parsed from their text, one at a time.

var errTooManyValues = fmt.Errorf("the file has more than %d values at the levels that --select reads, "+
	"the limit for parsing json whole: use JSON Lines or CSV for larger data", maxJSONNodes)

// A jsonBuilder builds the nodes for a text.
type jsonBuilder struct {
	*jsonReader
	source string
	levels int // containers at a greater depth get no fields or items
	nodes  int // that exist
}

// newJSONBuilder returns a builder for a text that begins in a line of the file.
func (f *File) newJSONBuilder(source string, line int) *jsonBuilder {
	text := f.newTextReader(strings.NewReader(source))
	text.line = line - 1
	return &jsonBuilder{jsonReader: f.newJSONReader(text), source: source, levels: math.MaxInt}
}

// parseJSON parses a file with one JSON value.
func (f *File) parseJSON(content []byte) (*node, error) {
	if !jsontext.Value(content).IsValid(lastNameWins) {
		content = standardize(content, false)
	}
	b := f.newJSONBuilder(string(content), 1)
	b.levels = 1 + strings.Count(strings.TrimPrefix(f.Select, "."), ".")
	root, err := b.parseNode(0)
	if err != nil {
		return nil, b.explain(err)
	}
	if _, err := b.ReadToken(); err != io.EOF {
		return nil, lineErrorf(b.text.endValue(), "--select needs a file with one JSON value, and more text follows")
	}
	f.jsonNodes = b.nodes
	return root, nil
}

// isJSONContainer reports whether a node is an object or a list of a JSON file. It may lack its
// fields or items.
func (n *node) isJSONContainer() bool { return n.kind != scalar && n.literal != "" }

// complete returns a node with all that it contains.
func (f *File) complete(n *node) (*node, error) {
	if !n.isJSONContainer() {
		return n, nil
	}
	b := f.newJSONBuilder(n.literal, n.line)
	b.nodes = f.jsonNodes
	return b.parseNode(0)
}

// parseNode parses the next JSON value.
func (b *jsonBuilder) parseNode(depth int) (*node, error) {
	b.nodes++
	if b.nodes > maxJSONNodes {
		return nil, errTooManyValues
	}
	n := &node{kind: sequence}
	switch b.PeekKind() {
	case '{':
		n.kind = mapping
	case '[':
	default:
		value, err := b.decode()
		n.kind = scalar
		n.line = b.text.endValue()
		n.text = string(textOf(value))
		if isJSON(value) {
			n.literal = n.text
		}
		return n, err
	}
	n.line = b.text.endValue()
	before := b.InputOffset()
	var err error
	switch {
	case depth > maxDepth:
		return nil, errTooDeep(n.line)
	case depth > b.levels:
		err = b.SkipValue()
	default:
		err = b.readElements(func() error { return b.parseElement(n, depth+1) })
	}
	n.literal = strings.TrimLeft(b.source[before:b.InputOffset()], ":, \t\n")
	return n, err
}

// parseElement adds the next field or item to a node.
func (b *jsonBuilder) parseElement(n *node, depth int) (err error) {
	var name string
	if n.kind == mapping {
		if name, err = b.readName(); err != nil {
			return err
		}
	}
	value, err := b.parseNode(depth)
	switch {
	case err != nil:
	case n.kind == mapping:
		n.add(name, value.line, value)
	default:
		n.items = append(n.items, value)
	}
	return err
}
