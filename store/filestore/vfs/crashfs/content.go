package crashfs

// pageSize is the unit that copies of a content share. Files of tests are small, and most writes
// touch one page.
const pageSize = 4096

// A content is the bytes of a file, copy-on-write by page. A copy costs one pointer per page. The
// zero content is an empty file.
type content struct {
	size  int64
	pages []*page // may end before size; missing pages are zeros
	owner *owner
}

// A page can be written only by the content with the same owner. Bytes after the end of the file
// are zeros.
type page struct {
	owner *owner
	bytes [pageSize]byte
}

// An owner is identified by its address. Its size must not be 0.
type owner struct{ _ byte }

// clone returns a copy. Both contents copy a shared page before they write to it.
func (c *content) clone() content {
	c.owner = new(owner)
	return content{size: c.size, pages: append([]*page(nil), c.pages...), owner: new(owner)}
}

// readAt is like io.ReaderAt without an error.
func (c *content) readAt(p []byte, off int64) int {
	if off >= c.size {
		return 0
	}
	p = p[:min(int64(len(p)), c.size-off)]
	n := len(p)
	for len(p) > 0 {
		i, begin := off/pageSize, off%pageSize
		part := p[:min(int64(len(p)), pageSize-begin)]
		if c.hasPage(i) {
			copy(part, c.pages[i].bytes[begin:])
		} else {
			clear(part)
		}
		p = p[len(part):]
		off += int64(len(part))
	}
	return n
}

// writeAt is like io.WriterAt without an error.
func (c *content) writeAt(p []byte, off int64) {
	if len(p) == 0 {
		return
	}
	c.extend(off + int64(len(p)))
	for len(p) > 0 {
		n := copy(c.writablePage(off / pageSize)[off%pageSize:], p)
		p = p[n:]
		off += int64(n)
	}
}

// extend makes the file at least size bytes long, with zeros.
func (c *content) extend(size int64) { c.size = max(c.size, size) }

// truncate sets the length of the file.
func (c *content) truncate(size int64) {
	if size < c.size {
		pages := (size + pageSize - 1) / pageSize
		c.pages = c.pages[:min(int64(len(c.pages)), pages)]
		if rest := size % pageSize; rest > 0 && c.hasPage(pages-1) {
			clear(c.writablePage(pages - 1)[rest:])
		}
	}
	c.size = size
}

// hasPage reports whether a page is allocated.
func (c *content) hasPage(i int64) bool { return i < int64(len(c.pages)) && c.pages[i] != nil }

// writablePage returns the bytes of a page. It allocates a missing page, and copies a shared one.
func (c *content) writablePage(i int64) []byte {
	for int64(len(c.pages)) <= i {
		c.pages = append(c.pages, nil)
	}
	p := c.pages[i]
	if p == nil || p.owner != c.owner {
		private := &page{owner: c.owner}
		if p != nil {
			private.bytes = p.bytes
		}
		c.pages[i] = private
		p = private
	}
	return p.bytes[:]
}

// block returns the bytes of a page, with zeros after the end of the file.
func (c *content) block(i int64) (b [pageSize]byte) {
	c.readAt(b[:], i*pageSize)
	return b
}

// sameBlock reports whether a page has the same bytes in another file.
func (c *content) sameBlock(other *content, i int64) bool { return c.block(i) == other.block(i) }

// copyBlock copies a page from another file. The length stays.
func (c *content) copyBlock(from *content, i int64) {
	if at := i * pageSize; at < c.size {
		b := from.block(i)
		c.writeAt(b[:min(pageSize, c.size-at)], at)
	}
}

// all returns a copy of the bytes.
func (c *content) all() []byte {
	p := make([]byte, c.size)
	c.readAt(p, 0)
	return p
}
