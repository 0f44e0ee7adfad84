package load

import (
	"errors"
	"fmt"
)

// The first record suggests whether a file is an export of Consul or etcd. If later ones contradict
// it, or it leads to an error, a survey of the records decides instead. If it remains unclear
// whether the values are base64, the file is rejected.

// errFormatInDoubt ends a pass, so that a survey can run.
var errFormatInDoubt = errors.New("the file may not be an export")

// errSurveyed ends a survey early.
var errSurveyed = errors.New("the survey has seen enough")

// surveySize is how many further records a survey reads. It must not simply read all, or endless
// invalid input would never be rejected.
const surveySize = 100_000

// resolveDoubt runs a survey if the error of a pass requests one, and then returns errRestart.
func (f *File) resolveDoubt(err error) error {
	if err != errFormatInDoubt {
		return err
	}
	if err := f.confirmExport(); err != nil {
		return err
	}
	return errRestart
}

// survey counts the first records, up to a limit.
func (f *File) survey(limit int) (c census, err error) {
	err = f.read(func(t *textReader) error {
		c = census{undecodable: map[Format]bool{}, hasPlainOther: map[Format]bool{}}
		f.pass = pass{observe: func(it item) error {
			if c.exported+c.others == limit {
				return errSurveyed
			}
			c.add(it)
			return nil
		}}
		return f.readPairs(t)
	})
	if err == errSurveyed {
		return c, nil
	}
	return c, err
}

// A census is what a survey has found about the records that have the fields of Consul or etcd.
type census struct {
	exported      int             // records with such fields
	others        int             // records without them
	origin        Format          // of the first record with such fields
	line          int             // of that record
	isEncoded     bool            // one of these records looks like base64 too
	isRefuted     bool            // one of them is not base64
	undecodable   map[Format]bool // a record lacks the base64 of an export
	hasPlainOther map[Format]bool // one of the others has a word that is base64 at most by chance
}

func (c *census) add(it item) {
	origin := it.encodingOrigin()
	for _, format := range []Format{Consul, Etcd} {
		if !it.isDecodableAs(format) {
			c.undecodable[format] = true
		}
		if origin == "" && it.isPlainFor(format) {
			c.hasPlainOther[format] = true
		}
	}
	if origin == "" {
		c.others++
		return
	}
	c.exported++
	if c.origin == "" {
		c.origin = origin
		c.line = it.line
	}
	c.isEncoded = c.isEncoded || it.isEncodedAs(origin)
	c.isRefuted = c.isRefuted || !it.isDecodableAs(origin)
}

// mayBeExport reports whether the other records may have been added to an export, with base64.
func (c *census) mayBeExport() bool { return !c.hasPlainOther[c.origin] }

// mayBeOrdinary reports whether the fields of an export may be optional ones of ordinary records.
func (c *census) mayBeOrdinary() bool {
	isMostlyPlain := c.origin == Consul && c.hasPlainOther[Consul] && c.others > c.exported // "flags" is a common name
	return c.isRefuted || !c.isEncoded || isMostlyPlain
}

// confirmExport decides whether a file is an export of Consul or etcd, as some of its records
// suggest. If only some do, it keeps the format of the first one unless the values contradict it.
func (f *File) confirmExport() error {
	c, err := f.survey(f.records + surveySize)
	if err != nil {
		return err
	}
	switch {
	case c.origin == "":
	case c.others == 0:
		f.Format = c.origin
	case c.undecodable[c.origin] && !c.isEncoded:
		f.Format = f.ordinaryFormat()
	case f.isExport() && c.mayBeExport():
		f.mixedNote = fmt.Sprintf("only some records have the fields of %s, but all were decoded from base64", c.origin)
	case !f.isExport() && c.mayBeOrdinary():
		f.mixedNote = fmt.Sprintf("line %d has the fields of %s, but other records do not, so none was decoded from base64", c.line, c.origin)
	default:
		return f.mixedOriginsError(c.line, c.origin)
	}
	f.isSurveyed = true
	return nil
}
