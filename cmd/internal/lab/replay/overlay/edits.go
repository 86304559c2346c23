package overlay

import _ "embed"

var (
	//go:embed runtime.go.txt
	addedToRuntime string
	//go:embed maps.go.txt
	addedToMaps string
	//go:embed ecdh.go.txt
	addedToECDH string
)

// addedToWeak is a list that keeps the targets of all weak pointers alive.
const addedToWeak = `package weak

type replayKeep struct {
	target any
	next   *replayKeep
}

var replayKept *replayKeep
`

// added are the new files, by their path below GOROOT/src.
func added() map[string]string {
	return map[string]string{
		"runtime/replay.go":               addedToRuntime,
		"internal/runtime/maps/replay.go": addedToMaps,
		"crypto/ecdh/replay.go":           addedToECDH,
		"weak/replay.go":                  addedToWeak,
	}
}

// edits returns the changes to Go's source. They remove each way in which a bubble depends on the machine or on chance, and make a
// crowd cheaper.
func edits() []edit {
	const hasTurn = "replay.turn.ptr() == getg()"
	const mapsHeap = "mmap(v, n, _PROT_READ|_PROT_WRITE, _MAP_ANON|_MAP_FIXED|_MAP_PRIVATE, -1, 0)"
	all := []edit{
		// The order of goroutines. See replay in runtime.go.txt.
		begin("runtime/synctest.go", "synctestRun", "replayBegin(); defer replayEnd()"),
		begin("runtime/proc.go", "runqput", "if replayHoldsBack(gp) { return }"),
		begin("runtime/proc.go", "globrunqput", "if replayHoldsBack(gp) { return }"),
		begin("runtime/proc.go", "schedule", "replayBeforeSchedule()"),
		begin("runtime/proc.go", "goexit0", "if replay.turn.ptr() == gp { replayNextTurn() }"),
		begin("runtime/proc.go", "Gosched", "if getg().bubble != nil { replay.turn = 0 }"),
		begin("runtime/coro.go", "coroswitch", "if "+hasTurn+" { replay.turn = c.gp }"),
		begin("runtime/coro.go", "coroexit", "if "+hasTurn+" { replay.turn = c.gp }"),
		// A mutex changes its order after a wait of 1 ms of real time.
		begin("runtime/sema.go", "internal_sync_nanotime", "return 1"),

		// Random numbers: of math/rand, maps, select, and timers that are due at the same time.
		begin("runtime/rand.go", "rand", "return replayOwnCounters().next()"),
		replace("runtime/rand.go", "mp.cheaprand = uint32(rand())", "mp.cheaprand = uint32(bootstrapRand())"),
		replace("runtime/rand.go", "mp.cheaprand64 = rand()", "mp.cheaprand64 = bootstrapRand()"), // threads start at any moment
		replace("runtime/select.go", "cheaprandn(", "randn("),
		replace("runtime/time.go", "t.rand = cheaprand()", "t.rand = replayRankOf(t)"),
		replace("runtime/time.go", "t.isChan = true", "t.isChan, t.rand = true, rand32()"),
		replace("runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return replaySortKey(c)"),

		// The hashes of maps.
		replace("internal/runtime/maps/runtime_alg.go", "bootstrapRand()", "rand()"),
		replace("runtime/mheap.go", "case _KindSpecialBubble:", "case _KindSpecialBubble, replayKindNumber:"),

		// A collection would empty pools and caches at any moment, and what fills them again may draw random numbers.
		begin("weak/pointer.go", "Make", "replayKept = &replayKeep{ptr, replayKept}"),
		begin("sync/pool.go", "poolCleanup", "return"),
		// Some programs start a goroutine for each processor.
		begin("runtime/debug.go", "NumCPU", "return 2"),

		// These two only save time. A crowd touches its memory at random, so small pages would cost a miss of the TLB each time.
		replace("runtime/mem_linux.go", mapsHeap, mapsHeap+"; madvise(v, n, _MADV_HUGEPAGE)"),
		begin("crypto/ecdh/x25519.go", "x25519ScalarMult",
			"if replayRecall(dst, scalar, point) { return }; defer replayRemember(dst, scalar, point)"),
	}
	for _, file := range []string{"map", "table", "runtime"} {
		all = append(all, replace("internal/runtime/maps/"+file+".go", "typ.Hasher(", "replayHash(typ, "))
	}
	// For keys of one word, maps do not call the hash function of the type.
	const hashesWord = "if memHashAESImplemented && UseAeshash {"
	const hashesPointer = "if typ.Key.Pointers() { k := key; hash = replayHash(typ, abi.NoEscape(unsafe.Pointer(&k)), m.seed) } else "
	for _, file := range []string{"runtime_fast32", "runtime_fast64"} {
		all = append(all, replace("internal/runtime/maps/"+file+".go", hashesWord, hashesPointer+hashesWord))
	}
	return all
}
