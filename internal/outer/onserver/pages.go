package onserver

import (
	"errors"
	"slices"
)

// A Page is a response to STREAM.NAMES or STREAM.LIST.
type Page struct {
	Names []string // of its streams, in any order
	Total int      // the number of streams on all pages
	Limit int      // the number of streams on a full page
}

// ReadPages calls request with offsets, until the pages have had every stream that exists
// throughout. A stream can be on several of them.
//
// A server sorts the streams by name for each request, and skips as many as the offset says. If a
// stream of the first page is deleted, the first stream of the second page moves to the first, and
// is in neither response. So the pages overlap, and each must begin at or before the last name of
// the earlier ones. If more streams were deleted than overlap, the listing starts again.
func ReadPages(request func(offset int) (Page, error)) error {
	const overlapShare, maxRestarts = 8, 10
	last, overlap := "", 0
	for offset, restarts := 0, 0; restarts <= maxRestarts; {
		page, err := request(offset)
		if err != nil {
			return err
		}
		if overlap > 0 && (len(page.Names) == 0 || slices.Min(page.Names) > last) {
			offset, overlap = 0, 0
			restarts++
			continue
		}
		if offset+page.Limit >= page.Total || page.Limit <= 0 {
			return nil
		}
		for _, name := range page.Names {
			last = max(last, name)
		}
		overlap = page.Limit / overlapShare // a server has at least 256 streams on a page
		offset += page.Limit - overlap
	}
	return errors.New("streams are deleted faster than they can be listed")
}
