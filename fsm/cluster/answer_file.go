package cluster

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/safefs"
)

// fileAnswers is in the directory of the log.
const fileAnswers = "answers"

// answerFile keeps answers that callers have and the log has not, so that they outlast a crash of the process. It is never synced: that
// would cost as much as the commit that it saves. Each record is a size (4) and an entry of the log, which has a checksum.
type answerFile struct {
	path string
	open *os.File // nil: no file exists
	size int
}

const recordSizeBytes = 4

func (f *answerFile) append(answer fsm.Command) error {
	entry, err := fsm.Encode(answer)
	if err != nil {
		return err
	}
	if f.open == nil {
		if f.open, err = safefs.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return err
		}
	}
	record := binary.BigEndian.AppendUint32(make([]byte, 0, recordSizeBytes+len(entry)), uint32(len(entry)))
	written, err := f.open.Write(append(record, entry...))
	f.size += written
	return err
}

// remove deletes the file. One that stays behind does no harm, because the log ignores an answer that it has.
func (f *answerFile) remove() {
	if f.open != nil {
		_ = f.open.Close()
	}
	_ = safefs.Remove(f.path)
	f.open, f.size = nil, 0
}

// read returns the answers that an earlier process has left.
func (f *answerFile) read() ([]*fsm.Answer, error) {
	records, err := safefs.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return decodeAnswers(records), err
}

// decodeAnswers returns the answers up to the first broken record, such as a power failure leaves.
func decodeAnswers(records []byte) (answers []*fsm.Answer) {
	for len(records) >= recordSizeBytes {
		size, rest := binary.BigEndian.Uint32(records), records[recordSizeBytes:]
		if uint64(size) > uint64(len(rest)) {
			break
		}
		entry, err := fsm.Decode(rest[:size])
		answer, isAnswer := entry.Command.(*fsm.Answer)
		if err != nil || !isAnswer {
			break
		}
		answers, records = append(answers, answer), rest[size:]
	}
	return answers
}
