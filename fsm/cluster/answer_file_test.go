package cluster

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/rootd/rootd/fsm"
)

// writeAnswers returns random answers and their file.
func writeAnswers(t testing.TB, random *rand.Rand) (answers []*fsm.Answer, records []byte) {
	t.Helper()
	file := answerFile{path: filepath.Join(t.TempDir(), fileAnswers)}
	defer file.remove()
	for i := range 1 + random.IntN(8) {
		answer := &fsm.Answer{Key: fsm.Key{ID: fsm.KeyID{byte(i)}}, Made: true, Data: bytes.Repeat([]byte{byte(i)}, 1+random.IntN(300))}
		if err := file.append(answer); err != nil {
			t.Fatal(err)
		}
		answers = append(answers, answer)
	}
	records, err := os.ReadFile(file.path)
	if err != nil {
		t.Fatal(err)
	}
	return answers, records
}

func TestDamagedAnswerFileGivesNoWrongAnswer(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		written, records := writeAnswers(t, random)
		if read := decodeAnswers(records); !reflect.DeepEqual(read, written) {
			t.Fatalf("seed %d: read %v, want %v", seed, read, written)
		}
		at := random.IntN(len(records))
		flipped := bytes.Clone(records)
		flipped[at] ^= 1 << random.IntN(8)
		for _, damaged := range [][]byte{records[:at], flipped} {
			read := decodeAnswers(damaged)
			if len(read) >= len(written) || len(read) > 0 && !reflect.DeepEqual(read, written[:len(read)]) {
				t.Errorf("seed %d: after damage at byte %d: read %v, want a start of %v", seed, at, read, written)
			}
		}
	}
}

func FuzzDecodeAnswers(f *testing.F) {
	_, records := writeAnswers(f, rand.New(rand.NewPCG(1, 0)))
	f.Add(records)
	f.Fuzz(func(t *testing.T, records []byte) {
		for _, answer := range decodeAnswers(records) {
			if _, err := fsm.Encode(answer); err != nil {
				t.Errorf("the log would refuse an answer that was read: %v", err)
			}
		}
	})
}
