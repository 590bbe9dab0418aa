package changelog

import (
	"encoding/binary"
	"errors"
	"slices"

	"dynamo/node/model/record"
	"dynamo/node/model/wire"
)

const (
	epochsV1 = 1
	// maxEpochs is the number of runs that a disk remembers.
	maxEpochs = 128
)

// epochs tells which stamps a disk may have shown to readers. A snapshot of the disk lacks those that came after it.
//
//	epochs := u8 version=1  uvarint unknown  (uvarint epoch  uvarint counter)*
type epochs struct {
	// unknown is the last epoch of which nothing is known: it is forgotten, or a release before 0.16 has run it.
	unknown uint64
	// ends has an upper bound on the stamps that readers have got in each later epoch. The last is the current one.
	ends []record.Stamp
}

// begin returns the epochs with a new one. previous is that of the disk's last run, or 0.
func (e epochs) begin(previous, epoch uint64) epochs {
	if len(e.ends) == 0 || e.ends[len(e.ends)-1].Epoch != previous {
		e = epochs{unknown: previous}
	}
	if len(e.ends) >= maxEpochs {
		e = epochs{unknown: e.ends[0].Epoch, ends: e.ends[1:]}
	}
	e.ends = append(slices.Clip(e.ends), record.Stamp{Epoch: epoch})
	return e
}

// endingAt returns the epochs with another bound for the current one.
func (e epochs) endingAt(counter uint64) epochs {
	e.ends = slices.Clone(e.ends)
	e.ends[len(e.ends)-1].Counter = counter
	return e
}

// lacks reports whether a stamp is known to be beyond the end of its epoch, or from an epoch that the disk never had.
func (e epochs) lacks(s record.Stamp) bool {
	includes := func(end record.Stamp) bool { return end.Epoch == s.Epoch && s.Counter <= end.Counter }
	return s.Epoch > e.unknown && !slices.ContainsFunc(e.ends, includes)
}

func (e epochs) encode() []byte {
	b := binary.AppendUvarint([]byte{epochsV1}, e.unknown)
	for _, end := range e.ends {
		b = binary.AppendUvarint(binary.AppendUvarint(b, end.Epoch), end.Counter)
	}
	return b
}

func decodeEpochs(b []byte) (epochs, error) {
	if len(b) == 0 || b[0] != epochsV1 {
		return epochs{}, errors.New("unknown version")
	}
	d := wire.NewDecoder(b[1:])
	e := epochs{unknown: d.Uvarint()}
	for d.Len() > 0 && len(e.ends) < maxEpochs {
		e.ends = append(e.ends, record.Stamp{Epoch: d.Uvarint(), Counter: d.Uvarint()})
	}
	if err := d.End(); err != nil {
		return epochs{}, err
	}
	return e, nil
}
