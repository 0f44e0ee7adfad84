package load

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// selectRoot returns the node whose fields or items are the pairs, or nil if there is no document.
func (f *File) selectRoot() (*node, error) {
	candidates := f.documents
	if f.Document > len(candidates) {
		return nil, fmt.Errorf("there is no document %d: the file has %d", f.Document, len(candidates))
	}
	if f.Document > 0 {
		candidates = candidates[f.Document-1 : f.Document]
	}
	if len(candidates) == 0 {
		return nil, nil
	}
	path := strings.TrimPrefix(f.Select, ".")
	var documents, roots []*node
	for _, document := range candidates {
		if root, _ := document.find(path); root != nil {
			documents = append(documents, document)
			roots = append(roots, root)
			f.inspectEnvelope(document, path)
		}
	}
	switch {
	case len(roots) == 0:
		_, deepest := candidates[0].find(path)
		return nil, lineErrorf(deepest.line, "--select: there is no %s; %s", quote(path), deepest.describe())
	case len(roots) == 1:
		return roots[0], nil
	case f.wantsRecords(), !slices.ContainsFunc(roots, func(n *node) bool { return !isPair(n) }):
		return asRecords(roots), nil
	}
	e := lineErrorf(documents[1].line, "the file has %d documents, and --document chooses one", len(f.documents))
	for _, document := range documents[:min(len(documents), maxSuggestions)] {
		e.suggest("--document", strconv.Itoa(1+slices.Index(f.documents, document)))
	}
	return nil, e
}

// asRecords joins several documents into one list of records.
func asRecords(roots []*node) *node {
	list := &node{kind: sequence}
	for _, root := range roots {
		if root.kind == sequence {
			list.items = append(list.items, root.items...)
		} else {
			list.items = append(list.items, root)
		}
	}
	return list
}

// find returns the node at a path of field names and list indexes that dots separate. A name may
// itself contain dots. If there is no such node, deepest is the last one that was reached.
func (n *node) find(path string) (found, deepest *node) {
	if path == "" {
		return n, n
	}
	deepest = n
	for end := len(path); end > 0; end = strings.LastIndexByte(path[:end], '.') {
		if child := n.child(path[:end]); child != nil {
			found, deepest = child.find(strings.TrimPrefix(path[end:], "."))
		}
		if found != nil {
			break
		}
	}
	return found, deepest
}

// child returns a field of a mapping or an item of a sequence, or nil.
func (n *node) child(name string) *node {
	if i, err := strconv.Atoi(name); err == nil && i >= 0 && i < len(n.items) {
		return n.items[i]
	}
	return n.get(name)
}

// textAt returns the text of the scalar at a path, or "" if it is missing or null.
func (n *node) textAt(path string) string {
	if found, _ := n.find(path); found != nil && found.literal != "null" {
		return found.text
	}
	return ""
}

// describe says what a path can continue with.
func (n *node) describe() string {
	switch n.kind {
	case mapping:
		return "the fields here are " + listNames(n.names())
	case sequence:
		return fmt.Sprintf("the list here has %d items, numbered from 0", len(n.items))
	}
	return "there is a single value here"
}

// nextPageFields are the fields with which common APIs announce another page of a list.
var nextPageFields = []string{
	"metadata.continue", "NextToken", "nextToken", "next_token", "NextMarker", "NextContinuationToken", "IsTruncated",
	"nextPageToken", "next_page_token", "nextLink", "@odata.nextLink", "next_cursor", "has_more", "hasMore", "more",
}

// inspectEnvelope examines the document around the selected subtree.
func (f *File) inspectEnvelope(document *node, path string) {
	switch kind := document.textAt("kind"); {
	case kind == "ConfigMap" && path == "" && document.child("data") != nil:
		f.notef("the file is a ConfigMap; --select data loads only its settings")
	case kind == "Secret" && path == "data":
		f.notef("the values of a Secret are base64, and were not decoded")
	}
	if root, _ := document.find(path); path == "" || root.kind != sequence {
		return
	}
	for _, name := range nextPageFields {
		if text := document.textAt(name); text != "" && text != "false" {
			f.incomplete = fmt.Sprintf("the file is one page of a longer list, as its field %q says", name)
		}
	}
	if key := document.child("LastEvaluatedKey"); key != nil && len(key.fields) > 0 { // DynamoDB
		f.incomplete = `the file is one page of a longer list, as its field "LastEvaluatedKey" says`
	}
}
