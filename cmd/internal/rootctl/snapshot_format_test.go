package rootctl

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// laterStateFormat is a format of a version far in the future.
const laterStateFormat = 1000

// stateHeader returns the header of an empty state in a format.
func stateHeader(format uint16) []byte {
	header := binary.BigEndian.AppendUint16([]byte("rootdfsm"), format)
	header = append(header, make([]byte, 16)...) // index and number of peers
	return binary.BigEndian.AppendUint32(header, crc32.Checksum(header, crc32.MakeTable(crc32.Castagnoli)))
}

// TestAnnouncedStateFormat checks that the client announces the newest format that package fsm reads.
func TestAnnouncedStateFormat(t *testing.T) {
	limits := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		limits <- r.URL.Query().Get("max_format")
	}))
	defer server.Close()
	address := server.Listener.Addr().String()
	dial := func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", address) }
	client := admin.NewRemoteClient(address, dial)
	defer client.Close()
	if _, _, err := client.Snapshot(t.Context(), false); err == nil {
		t.Fatal("the client accepts an empty answer")
	}
	announced, err := strconv.ParseUint(<-limits, 10, 16)
	if err != nil {
		t.Fatal(err)
	}

	isTooNew := func(format uint64) bool {
		_, err := fsm.NewReader(bytes.NewReader(stateHeader(uint16(format))))
		return errors.Is(err, fsm.ErrTooNew)
	}
	if isTooNew(announced) || !isTooNew(announced+1) {
		t.Errorf("the client announces format %d, which is not the newest of package fsm; update maxStateFormat in transport/admin", announced)
	}
}
