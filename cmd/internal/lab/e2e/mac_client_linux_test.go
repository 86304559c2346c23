package e2e_test

import (
	"bytes"
	"encoding/binary"
	"os"
)

// playMac makes the client of a container name macOS as its system, from its next start. A client before 1.14.1 names none.
func playMac(c *container, client string) {
	c.t.Helper()
	program, err := os.ReadFile(client)
	if err != nil {
		c.t.Fatal(err)
	}
	if name := bytes.Index(program, []byte("linux/")); name >= 0 {
		copy(program[name:], "macos/")
		replaceFirstLetter(program, name, 'l', 'm')
	}
	c.write("run/mac", string(program))
	c.must(`chmod +x /run/mac; mount --bind /run/mac "$(command -v zerotier-one)"`)
}

// replaceFirstLetter replaces the first letter of the string at an offset in the code that uses it. With -O3, GCC for x86-64 may load that
// letter as a constant, next to the address of the string. The client would then name the system "lacos".
func replaceFirstLetter(program []byte, offset int, old, next byte) {
	const (
		lea    = 0x8d // followed by one byte for the register, and by an address relative to the next instruction
		leaLen = 6
		mov    = 0xb8 // plus the register, followed by a constant of four bytes
		nearby = 32
	)
	for at := nearby; at+leaLen+nearby < len(program); at++ {
		distance := int32(binary.LittleEndian.Uint32(program[at+2:]))
		if program[at] != lea || at+leaLen+int(distance) != offset {
			continue
		}
		for i := at - nearby; i < at+nearby; i++ {
			if program[i]&^7 == mov && binary.LittleEndian.Uint32(program[i+1:]) == uint32(old) {
				program[i+1] = next
			}
		}
	}
}
