package kvtest

import (
	"errors"
	"strconv"
	"strings"
)

// In the text form, a string is one word. It is written as it is if it consists of letters, digits
// and plainPunctuation, and is quoted otherwise. x*300 stands for the letter x repeated 300 times.

const (
	plainPunctuation = "-_./:>*"

	// minRepetition is the length of the shortest string that is written as a repetition.
	minRepetition = 20
)

// quote returns the word for a string.
func quote(s string) string {
	if len(s) >= minRepetition {
		letter := s[:1]
		if strings.Trim(s, letter) == "" && isPlain(letter) {
			return letter + "*" + strconv.Itoa(len(s))
		}
	}
	if s != "" && isPlain(s) {
		return s
	}
	return strconv.Quote(s)
}

// isPlain reports whether a string needs no quotes.
func isPlain(s string) bool {
	for _, c := range []byte(s) {
		isAlphanumeric := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
		if !isAlphanumeric && strings.IndexByte(plainPunctuation, c) < 0 {
			return false
		}
	}
	_, _, isRepetition := parseRepetition(s)
	return !isRepetition
}

// unquote returns the string that a word stands for.
func unquote(word string) (string, error) {
	if strings.HasPrefix(word, `"`) {
		return strconv.Unquote(word)
	}
	if letter, n, ok := parseRepetition(word); ok {
		return strings.Repeat(letter, n), nil
	}
	return word, nil
}

// parseRepetition parses a word such as x*300.
func parseRepetition(word string) (letter string, n int, ok bool) {
	if len(word) < len("x*0") || word[1] != '*' {
		return "", 0, false
	}
	n, err := strconv.Atoi(word[2:])
	return word[:1], n, err == nil && n >= 0
}

// splitWords splits a line at spaces and tabs outside quotes.
func splitWords(line string) (words []string, err error) {
	line = strings.TrimSpace(line)
	for line != "" {
		end, err := endOfWord(line)
		if err != nil {
			return nil, err
		}
		words = append(words, line[:end])
		line = strings.TrimLeft(line[end:], " \t")
	}
	return words, nil
}

// endOfWord returns the length of the first word of a line.
func endOfWord(line string) (end int, err error) {
	for end < len(line) && line[end] != ' ' && line[end] != '\t' {
		if line[end] != '"' {
			end++
			continue
		}
		quoted, err := strconv.QuotedPrefix(line[end:])
		if err != nil {
			return 0, errors.New("quote without end")
		}
		end += len(quoted)
	}
	return end, nil
}
