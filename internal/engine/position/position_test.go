package position

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// A disk is a Store that counts its saves, and can reject those that have data.
type disk struct {
	data  []byte
	saves int
	full  bool
}

func (d *disk) Attachment(string) ([]byte, error) { return d.data, nil }

func (d *disk) Attach(_ string, data []byte) error {
	if d.full && len(data) > 0 {
		return errors.New("no space")
	}
	d.data = data
	d.saves++
	return nil
}

// open returns the tracker of a writer whose log has reached a revision.
func (d *disk) open(newest uint64) *Tracker {
	p := new(Tracker)
	p.Init(d, UnsyncedAppends)
	p.Load(newest)
	return p
}

func isValid(p *Tracker, position string, newest uint64) bool {
	revision, ok := p.RevisionOf(position, newest)
	return ok && revision >= p.Floor()
}

func TestPowerCutStartsATimeline(t *testing.T) {
	d := new(disk)
	p := d.open(0)
	p.Start()
	p.BeforeAppend(1)
	kept, lost := p.Name(4), p.Name(5)

	p = d.open(4)
	require.False(t, isValid(p, lost, 4))
	p.BeforeAppend(5)
	require.True(t, isValid(p, kept, 7))
	require.False(t, isValid(p, lost, 7))
	require.True(t, isValid(p, p.Name(5), 7))
	require.False(t, isValid(p, "5", 7))
}

func TestFloorAfterCrash(t *testing.T) {
	for name, c := range map[string]struct {
		change       func(p *Tracker)
		saves, floor uint64
	}{
		"no removal": {func(*Tracker) {}, 0, 0},
		"erasures":   {func(p *Tracker) { erase(p, 3, false); erase(p, 6, false) }, 2, 7},
		"a burst":    {func(p *Tracker) { erase(p, 3, true); erase(p, 6, true) }, 1, 10},
		"settled":    {func(p *Tracker) { erase(p, 3, true); erase(p, 6, true); p.Settle() }, 2, 7},
		"evictions":  {func(p *Tracker) { evict(p, 3); evict(p, 6) }, 1, 9},
		"closed":     {func(p *Tracker) { evict(p, 3); evict(p, 6); p.Close() }, 2, 6},
	} {
		d := new(disk)
		c.change(d.open(2))
		require.EqualValues(t, c.saves, d.saves, name)
		require.Equal(t, c.floor, d.open(9).Floor(), name)
	}
}

func erase(p *Tracker, newest uint64, burst bool) {
	p.Raise(newest+1, newest)
	if burst {
		p.CoverBurst(newest)
	}
	p.BeforeAppend(0)
}

func evict(p *Tracker, by uint64) {
	p.Raise(by, by)
	p.BeforeAppend(by)
}

func TestSyncedEvictionsSurviveACrash(t *testing.T) {
	d, p := new(disk), new(Tracker)
	p.Init(d, SyncedAppends)
	evict(p, 5)
	p.Init(d, UnsyncedAppends)
	require.False(t, p.Load(5))
	evict(p, 6)
	require.True(t, p.Load(6))
}

func TestFailedSaveInvalidatesEverything(t *testing.T) {
	d := new(disk)
	p := d.open(3)
	p.Start()
	position := p.Name(3)
	d.full = true
	erase(p, 3, false)
	require.False(t, isValid(d.open(3), position, 3))

	d.full = false
	p.BeforeAppend(0)
	require.EqualValues(t, 4, d.open(3).Floor())
}

func TestUnreadableStateInvalidatesEverything(t *testing.T) {
	require.EqualValues(t, 4, (&disk{data: []byte("{")}).open(3).Floor())
}

func TestReaderSavesNothing(t *testing.T) {
	d := new(disk)
	evict(d.open(0), 5)
	reader := new(Tracker)
	reader.Init(d, NoAppends)
	require.True(t, reader.Load(5))
	require.EqualValues(t, 7, reader.SavedFloor(7, 8))
	reader.Start()
	erase(reader, 8, false)
	reader.Close()
	require.Equal(t, 1, d.saves)
}
