package archive

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"time"
)

// A streamConfig has the settings that decide which records are live.
type streamConfig struct {
	Name        string        `json:"name"`
	Depth       int           `json:"max_msgs_per_subject"`
	MaxAge      time.Duration `json:"max_age"`
	DenyDelete  bool          `json:"deny_delete"`
	AllowAtomic bool          `json:"allow_atomic"`
	AllowMsgTTL bool          `json:"allow_msg_ttl"`
	Discard     string        `json:"discard"`
	MaxBytes    int64         `json:"max_bytes"`
}

func parseMeta(content []byte) (c streamConfig, ok bool) {
	err := json.Unmarshal(content, &c)
	return c, err == nil && c.Name != ""
}

// A pass reads the files of a tar archive or of a directory once.
type pass struct {
	onRecord func(*record) error
	onIndex  func(name string, content []byte) // nil skips the indexes
	blocks   map[int]bool                      // to read; nil means all

	lastBlock  *block // that was read
	blockBytes int64
	losses     losses // of a salvage
}

// walk makes a pass.
func (r *Reader) walk(p *pass) error {
	if r.dir != nil {
		return r.dir.walk(p)
	}
	return r.walkTar(p)
}

func (p *pass) wantsBlock(number int) bool { return p.blocks == nil || p.blocks[number] }

func (p *pass) readBlock(b *block) error {
	p.lastBlock = b
	err := b.each(p.onRecord)
	p.blockBytes += b.at
	return err
}

// indexLimit returns the greatest plausible size of an index, which lists the subjects of the blocks.
func (p *pass) indexLimit() int64 {
	const base = 64 << 20
	return min(base+p.blockBytes, math.MaxInt)
}

// blockNumber returns the number in the name of a file that belongs to a block.
func blockNumber(name, extension string) (number int, ok bool) {
	digits, isBlock := strings.CutSuffix(name, extension)
	digits, isMessages := strings.CutPrefix(digits, messagesDir+"/")
	number, err := strconv.Atoi(digits)
	return number, isBlock && isMessages && err == nil && number > 0
}

// isIndex reports whether a file is the index of a stream, or of a block.
func isIndex(name string) bool {
	_, ofBlock := blockNumber(name, ".idx")
	return ofBlock || name == indexName
}
