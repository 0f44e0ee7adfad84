package typed

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
)

// The two sample texts differ only where a partial mask shows nothing.
const (
	sampleText = "abcdefgh1aijklmnop@example.com"
	variedText = "abcdefgh2bijklmnop@example.com"
)

// traits describe the marshalers with pointer receivers in a type. They are found once, with
// samples, so that ordinary marshalers cost nothing for each value.
type traits struct {
	anyNeeded   bool // the default encoding may lose what one of them stores
	anyOptional bool // it may keep all that one of them stores
	masks       []mask
}

// A mask is a type whose marshaler ignores data.
type mask struct {
	reflect.Type
	text     []byte // its output, or nil if that varies
	isOpaque bool   // the default encoding lacks the data too, so only text shows the loss
}

func traitsOf(types []reflect.Type) (found traits) {
	for _, t := range types {
		found.add(t)
	}
	return found
}

// findLoss reports whether data, the encoding of a t with all marshalers, lacks something of the
// value, and returns the mask that can be the cause. plain is the default encoding.
func (found traits) findLoss(t reflect.Type, data, plain []byte, isReadable bool) (masked reflect.Type, isLossy bool) {
	for _, m := range found.masks {
		if m.isOpaque && bytes.Count(data, m.text) > bytes.Count(plain, m.text) {
			return m.Type, true
		}
		if bytes.Contains(data, m.text) {
			masked = m.Type
		}
	}
	isSuspect := masked != nil || found.anyOptional && isReadable
	if !isSuspect || sameJSON(reread(t, data), plain) {
		return nil, false
	}
	return masked, true
}

// add tests the marshaler of t: it varies each part of a sample, and compares the outputs.
func (found *traits) add(t reflect.Type) {
	defer func() {
		if recover() != nil { // a method need not expect the samples
			found.anyNeeded, found.anyOptional = true, true
		}
	}()
	sample := reflect.New(t)
	leaves := fill(sample.Elem(), map[reflect.Type]bool{})
	plain := marshal(sample.Elem())
	kept := reread(t, plain)
	isPair := sample.Type().Implements(jsonUnmarshaler) || sample.Type().Implements(textUnmarshaler)
	isOpaque := string(plain) == "{}"
	found.anyNeeded = found.anyNeeded || isPair || isOpaque
	found.anyOptional = found.anyOptional || !isOpaque && (kept == nil || sameJSON(kept, plain))
	if kept == nil && t.Kind() != reflect.String { // a string may only have rejected the sample
		found.addTextMask(t, isOpaque)
		return
	}
	data := marshal(sample)
	isRandom := !bytes.Equal(marshal(sample), data) // as a salted hash is
	found.anyNeeded = found.anyNeeded || isRandom
	for _, leaf := range leaves {
		if isPair && isNumber(leaf) { // it may only be rounded, as a duration to seconds
			continue
		}
		set(leaf, true)
		isKept := kept == nil || !bytes.Equal(reread(t, marshal(sample.Elem())), kept)
		if isKept && data != nil && bytes.Equal(marshal(sample), data) {
			found.addMask(t, data, false)
			return
		}
		set(leaf, false)
	}
}

// addTextMask tests whether t reads two texts as different values, and writes both alike.
func (found *traits) addTextMask(t reflect.Type, isOpaque bool) {
	a, b := reflect.New(t), reflect.New(t)
	errA := json.Unmarshal([]byte(strconv.Quote(sampleText)), a.Interface())
	errB := json.Unmarshal([]byte(strconv.Quote(variedText)), b.Interface())
	if errA != nil || errB != nil || reflect.DeepEqual(a.Interface(), b.Interface()) {
		return
	}
	if text := marshal(a); text != nil && bytes.Equal(text, marshal(b)) {
		found.addMask(t, text, isOpaque)
	}
}

// addMask records a mask, with its output for a sample.
func (found *traits) addMask(t reflect.Type, output []byte, isOpaque bool) {
	found.masks = append(found.masks, mask{Type: t, isOpaque: isOpaque}) // first, in case the zero value panics
	if isOpaque || bytes.Equal(output, marshal(reflect.New(t))) {
		found.masks[len(found.masks)-1].text = output
	}
}

// fill makes v a sample, and returns the parts that set can vary. It skips the types in seen.
func fill(v reflect.Value, seen map[reflect.Type]bool) (leaves []reflect.Value) {
	t := v.Type()
	if seen[t] || isMarshaler(t) && t.Kind() != reflect.Pointer || !v.CanSet() && t.Kind() != reflect.Struct {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Struct:
		for field, part := range v.Fields() {
			if isEncoded(field) {
				leaves = append(leaves, fill(part, seen)...)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		leaves = fill(v.Elem(), seen)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(t, 1, 1))
		leaves = fill(v.Index(0), seen)
	case reflect.Array:
		leaves = fill(v.Index(v.Len()/2), seen)
	default:
		set(v, false)
		leaves = []reflect.Value{v}
	}
	seen[t] = len(leaves) != 1 // only small types are filled again, which bounds the sample
	return leaves
}

// set gives a leaf one of two values. The numbers are small, because a marshaler can take time or
// memory in proportion to a count or an exponent.
func set(v reflect.Value, varied bool) {
	text, number := sampleText, int64(1)
	if varied {
		text, number = variedText, 100
	}
	switch {
	case v.Kind() == reflect.String:
		v.SetString(text)
	case v.Kind() == reflect.Bool:
		v.SetBool(!varied)
	case isNumber(v):
		v.Set(reflect.ValueOf(number).Convert(v.Type()))
	case v.Kind() == reflect.Interface && v.NumMethod() == 0:
		v.Set(reflect.ValueOf(text))
	case v.Kind() == reflect.Map:
		key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		if element.Kind() != reflect.Map { // which could be recursive
			set(element, varied)
		}
		set(key, varied && element.IsZero())
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, element)
	}
}

func isNumber(v reflect.Value) bool { return v.CanInt() || v.CanUint() || v.CanFloat() }

// marshal returns nil after an error. Only a pointer has the marshalers with pointer receivers.
func marshal(v reflect.Value) []byte {
	data, _ := json.Marshal(v.Interface())
	return data
}

// reread decodes data as a t, and returns its default encoding, or nil after an error.
func reread(t reflect.Type, data []byte) []byte {
	decoded := reflect.New(t)
	if json.Unmarshal(data, decoded.Interface()) != nil {
		return nil
	}
	return marshal(decoded.Elem())
}

// sameJSON reports whether two documents differ only in ways that any round trip can cause: in the
// order of fields, in escapes, or in digits beyond a float64.
func sameJSON(a, b []byte) bool {
	x, _ := decodeJSON[any](a) // it skips a number that exceeds a float64
	y, _ := decodeJSON[any](b)
	return a != nil && b != nil && reflect.DeepEqual(x, y)
}
