package replica

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// bbolt trusts its pages. When it opens a file for writing, it follows all of them in a goroutine of its own, where a panic cannot be
// recovered; so does its Check. This file follows them first. Numbers are in the byte order of the machine.
const (
	pageHeadSize   = 8 + 2 + 2 + 4 // ID, kind, number of elements, number of further pages
	elementSize    = 16            // branch: offset, key size (4 each), child (8); leaf: flags, offset, key size, value size (4 each)
	bucketHeadSize = 8 + 8         // root page, or 0 if the page follows inline; sequence

	branchPage  = 1
	leafPage    = 2
	bucketFlag  = 1
	firstPageID = 2 // after the two meta pages
)

// errPageLoop is wrapped if a page is reached twice. Even reading such a file may never end.
var errPageLoop = errors.New("is used twice")

// pageChecker checks the B+trees of a bbolt file.
type pageChecker struct {
	file     io.ReaderAt
	pageSize uint64
	pages    uint64 // in use or free
	seen     map[uint64]bool
}

// keyRange holds the keys from low up to, but without, high. nil is no limit.
type keyRange struct{ low, high []byte }

// element is a key with its value in a leaf, or with its child in a branch.
type element struct {
	key, value []byte
	flags      uint32
	child      uint64
}

// checkPages returns an error if bbolt could not use the file. root is the page that lists the buckets.
func checkPages(file io.ReaderAt, pageSize int, size int64, root uint64) error {
	c := pageChecker{file: file, pageSize: uint64(pageSize), pages: uint64(size) / uint64(pageSize), seen: map[uint64]bool{}}
	if err := c.tree(root, keyRange{}, c.bucket); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// bucket checks an element of the root.
func (c *pageChecker) bucket(e element) error {
	if e.flags != bucketFlag || len(e.value) < bucketHeadSize {
		return fmt.Errorf("%q is not a bucket", e.key)
	}
	if root := binary.NativeEndian.Uint64(e.value); root != 0 {
		return c.tree(root, keyRange{}, plainValue)
	}
	kind, elements, err := parsePage(e.value[bucketHeadSize:], keyRange{})
	if err == nil && kind != leafPage {
		err = errors.New("is not a leaf")
	}
	if err != nil {
		return fmt.Errorf("the page of bucket %q %w", e.key, err)
	}
	return eachElement(elements, plainValue)
}

// plainValue checks an element of a bucket. The log has no nested buckets.
func plainValue(e element) error {
	if e.flags != 0 {
		return fmt.Errorf("key %x has the flags %#x", e.key, e.flags)
	}
	return nil
}

func eachElement(elements []element, check func(element) error) error {
	for _, e := range elements {
		if err := check(e); err != nil {
			return err
		}
	}
	return nil
}

// tree checks a page and those below it, and calls check for the elements of the leaves.
func (c *pageChecker) tree(id uint64, keys keyRange, check func(element) error) error {
	page, err := c.read(id)
	if err != nil {
		return fmt.Errorf("page %d %w", id, err)
	}
	kind, elements, err := parsePage(page, keys)
	if err != nil {
		return fmt.Errorf("page %d %w", id, err)
	}
	if kind == leafPage {
		return eachElement(elements, check)
	}
	for i, e := range elements {
		below := keyRange{e.key, keys.high}
		if i+1 < len(elements) {
			below.high = elements[i+1].key
		}
		if err := c.tree(e.child, below, check); err != nil {
			return err
		}
	}
	return nil
}

// read returns a page with its further pages.
func (c *pageChecker) read(id uint64) ([]byte, error) {
	if id < firstPageID || id >= c.pages {
		return nil, errors.New("is outside the file")
	}
	var head [pageHeadSize]byte
	if _, err := c.file.ReadAt(head[:], int64(id*c.pageSize)); err != nil {
		return nil, fmt.Errorf("cannot be read: %w", err)
	}
	count := 1 + uint64(binary.NativeEndian.Uint32(head[12:]))
	if binary.NativeEndian.Uint64(head[:]) != id || id+count > c.pages {
		return nil, errors.New("has a wrong header")
	}
	for i := range count {
		if c.seen[id+i] {
			return nil, errPageLoop
		}
		c.seen[id+i] = true
	}
	page := make([]byte, count*c.pageSize)
	if _, err := c.file.ReadAt(page, int64(id*c.pageSize)); err != nil {
		return nil, fmt.Errorf("cannot be read: %w", err)
	}
	return page, nil
}

// parsePage returns the elements of a page, whose keys must ascend within the range.
func parsePage(page []byte, keys keyRange) (kind uint16, elements []element, err error) {
	if len(page) < pageHeadSize {
		return 0, nil, errors.New("is too short")
	}
	kind = binary.NativeEndian.Uint16(page[8:])
	count := int(binary.NativeEndian.Uint16(page[10:]))
	isKnown := kind == leafPage || kind == branchPage && count > 0
	if !isKnown || pageHeadSize+count*elementSize > len(page) {
		return 0, nil, errors.New("has a wrong header")
	}
	for i := range count {
		e, ok := parseElement(page[pageHeadSize+i*elementSize:], kind)
		if !ok {
			return 0, nil, errors.New("has an element outside its bounds")
		}
		ascends := i == 0 || bytes.Compare(elements[i-1].key, e.key) < 0
		inRange := bytes.Compare(keys.low, e.key) <= 0 && (keys.high == nil || bytes.Compare(e.key, keys.high) < 0)
		if !ascends || !inRange {
			return 0, nil, errors.New("has keys out of order")
		}
		elements = append(elements, e)
	}
	return kind, elements, nil
}

// parseElement parses the element with which b begins. Its offset counts from there.
func parseElement(b []byte, kind uint16) (e element, ok bool) {
	field := func(n int) uint64 { return uint64(binary.NativeEndian.Uint32(b[4*n:])) }
	var offset, keySize, valueSize uint64
	if kind == branchPage {
		offset, keySize = field(0), field(1)
		e.child = binary.NativeEndian.Uint64(b[8:])
	} else {
		offset, keySize, valueSize = field(1), field(2), field(3)
		e.flags = uint32(field(0))
	}
	if keySize == 0 || offset+keySize+valueSize > uint64(len(b)) {
		return e, false
	}
	e.key = b[offset:][:keySize]
	e.value = b[offset+keySize:][:valueSize]
	return e, true
}
