package natsgo

import (
	"reflect"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats.go"
)

// An Input is how much a connection has received. It changes whenever a part of a message arrives.
type Input struct {
	messages uint64
	partial  int // the bytes of the next message
}

// InputOf returns the input of a connection. It does not wait for the client's mutex.
//
// The client's statistics count only complete messages, and a megabyte takes 20 s at 50 kB/s. So
// InputOf also reads the length of the buffer in which the client's parser collects a message.
func InputOf(nc *nats.Conn) Input {
	return Input{messages: atomic.LoadUint64(&nc.InMsgs), partial: partialLength(nc)}
}

// The offsets of Conn.ps, and of msgBuf in that parser.
var parserOffset, bufferOffset, canSeeParser = findParser()

func findParser() (parser, buffer uintptr, ok bool) {
	ps, ok := reflect.TypeFor[nats.Conn]().FieldByName("ps")
	if !ok || len(ps.Index) != 1 || ps.Type.Kind() != reflect.Pointer || ps.Type.Elem().Kind() != reflect.Struct {
		return 0, 0, false
	}
	msgBuf, ok := ps.Type.Elem().FieldByName("msgBuf")
	return ps.Offset, msgBuf.Offset, ok && len(msgBuf.Index) == 1 && msgBuf.Type == reflect.TypeFor[[]byte]()
}

// partialLength returns len(nc.ps.msgBuf). No lock guards these fields. But each read is of a single
// word, which yields a value that the parser has written, and a stale one only delays the caller.
//
//go:norace
func partialLength(nc *nats.Conn) int {
	if !canSeeParser {
		return 0
	}
	parser := *(*unsafe.Pointer)(unsafe.Add(unsafe.Pointer(nc), parserOffset))
	if parser == nil {
		return 0
	}
	return len(*(*[]byte)(unsafe.Add(parser, bufferOffset)))
}
