package load

import (
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"
)

// JSON escapes an emoji as a surrogate pair, which the YAML library rejects. The pair is an escape
// only in double quotes, and only the parser knows where those are. So pairs pass the parser masked.

const surrogateDigits = 4

// A pairMask is a random word that precedes the digits of a surrogate pair.
type pairMask string

func newPairMask() pairMask {
	const length = 12 // the library limits the length of a key
	return pairMask("x" + rand.Text()[:length])
}

func (m pairMask) apply(content []byte) []byte {
	if !surrogatePair().Match(content) {
		return content
	}
	return surrogatePair().ReplaceAllFunc(content, func(match []byte) []byte {
		if string(match) == `\\` {
			return match
		}
		return slices.Concat([]byte(m), match[len(`\u`):][:surrogateDigits], match[len(match)-surrogateDigits:])
	})
}

// remove returns a scalar with its pairs as they were written, or decoded if it is in double quotes.
func (m pairMask) remove(scalar string, doubleQuoted bool) string {
	before, masked, found := strings.Cut(scalar, string(m))
	if !found {
		return scalar
	}
	var text strings.Builder
	text.WriteString(before)
	for part := range strings.SplitSeq(masked, string(m)) {
		pair := `\u` + part[:surrogateDigits] + `\u` + part[surrogateDigits:2*surrogateDigits]
		if doubleQuoted {
			_ = json.Unmarshal([]byte(`"`+pair+`"`), &pair) // surrogatePair has validated it
		}
		text.WriteString(pair + part[2*surrogateDigits:])
	}
	return text.String()
}
