package ui

// PrintableASCII returns the length of the prefix of text whose bytes are from ' ' to '~'. It tests
// eight at a time, because whole files pass here (BenchmarkJSONWriter).
func PrintableASCII[T string | []byte](text T) int {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080
	n := 0
	for ; n+8 <= len(text); n += 8 {
		t := text[n : n+8]
		word := uint64(t[0]) | uint64(t[1])<<8 | uint64(t[2])<<16 | uint64(t[3])<<24 |
			uint64(t[4])<<32 | uint64(t[5])<<40 | uint64(t[6])<<48 | uint64(t[7])<<56
		tooLow, tooHigh := word-' '*ones, word|(word+ones)
		if (tooLow|tooHigh)&highBits != 0 {
			break
		}
	}
	for n < len(text) && ' ' <= text[n] && text[n] <= '~' {
		n++
	}
	return n
}
