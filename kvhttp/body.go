package kvhttp

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/revkv/kv"
)

// defaultMaxValueSize limits values if the bucket has no MaxValueSize.
const defaultMaxValueSize = 64 << 20

// readValue returns the value in the body of a PUT, and whether it had a content coding. The size
// limit applies to the decoded value.
func (h *Handler) readValue(w http.ResponseWriter, r *http.Request) (value []byte, decoded bool, err error) {
	if r.Header.Get("Content-Range") != "" {
		return nil, false, errPartialPut
	}
	limit := int64(defaultMaxValueSize)
	if size := h.Bucket.Config().MaxValueSize; size > 0 {
		limit = int64(size)
	}
	switch contentCodings(r) {
	case "":
		value, err = readPlain(w, r, limit)
	case "gzip", "x-gzip":
		value, err = readGzip(w, r, limit)
		decoded = true
	default:
		w.Header().Set("Accept-Encoding", "gzip")
		return nil, false, errContentCoding
	}
	if err != nil {
		return nil, false, bodyError(err, limit)
	}
	return value, decoded, nil
}

// contentCodings returns the codings of the body other than "identity", in lower case and
// separated by commas.
func contentCodings(r *http.Request) string {
	var codings []string
	for coding := range listMembers(r.Header, "Content-Encoding") {
		if !strings.EqualFold(coding, "identity") {
			codings = append(codings, strings.ToLower(coding))
		}
	}
	return strings.Join(codings, ",")
}

func readPlain(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	if r.ContentLength > limit { // a client that waits for "100 Continue" need not send the body
		return nil, &http.MaxBytesError{Limit: limit}
	}
	return io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
}

func readGzip(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	// The encoded size needs a limit too, because any number of empty blocks decode to nothing.
	const maxHeaderSize = 128 << 10
	decoder, err := gzip.NewReader(http.MaxBytesReader(w, r.Body, 2*limit+maxHeaderSize))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(http.MaxBytesReader(w, decoder, limit))
}

// bodyError classifies an error from reading a body. None is a failure of the server.
func bodyError(err error, limit int64) error {
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		// A handler that wraps this one can have set a lower limit.
		return fmt.Errorf("kv: %w: the limit is %d bytes", kv.ErrValueTooLarge, min(limit, tooLarge.Limit))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errBodyTimeout
	}
	return badRequestf("malformed body: %v", err)
}
