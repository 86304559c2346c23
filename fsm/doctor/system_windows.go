package doctor

import (
	"encoding/binary"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// reportRefusals makes reads fail if nothing listens at the other end, as on other systems. Package net turns this off.
func reportRefusals(c *net.UDPConn) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		on, n := uint32(1), uint32(0)
		_ = windows.WSAIoctl(windows.Handle(fd), windows.SIO_UDP_CONNRESET, (*byte)(unsafe.Pointer(&on)), uint32(unsafe.Sizeof(on)), nil, 0, &n, nil, 0)
	})
}

// holderOf finds the program that has a UDP port of this machine.
func holderOf(port uint16) holder {
	for _, family := range []struct{ number, row, port, pid int }{ // offsets in MIB_UDPROW_OWNER_PID and MIB_UDP6ROW_OWNER_PID
		{windows.AF_INET, 12, 4, 8},
		{windows.AF_INET6, 28, 20, 24},
	} {
		table := udpTable(family.number)
		for len(table) >= family.row {
			if binary.BigEndian.Uint16(table[family.port:]) == port {
				pid := binary.LittleEndian.Uint32(table[family.pid:])
				return holder{held: true, program: programOf(pid), pid: int(pid)}
			}
			table = table[family.row:]
		}
	}
	return holder{}
}

// udpTable returns the rows of the table of UDP sockets with their processes.
func udpTable(family int) []byte {
	const ownerPID = 1 // UDP_TABLE_OWNER_PID
	call := windows.NewLazySystemDLL("iphlpapi.dll").NewProc("GetExtendedUdpTable")
	if call.Find() != nil {
		return nil
	}
	size := uint32(1 << 14)
	for range 5 { // the table may grow between two calls
		b := make([]byte, size)
		rc, _, _ := call.Call(uintptr(unsafe.Pointer(&b[0])), uintptr(unsafe.Pointer(&size)), 0, uintptr(family), ownerPID, 0)
		switch windows.Errno(rc) {
		case windows.ERROR_SUCCESS:
			return b[4:] // skip the row count; unused rows are zero
		case windows.ERROR_INSUFFICIENT_BUFFER:
			continue
		}
		break
	}
	return nil
}

// programOf returns the name of a process, "" if it has ended.
func programOf(pid uint32) string {
	all, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPPROCESS, 0)
	if err != nil {
		return ""
	}
	defer windows.CloseHandle(all)
	p := windows.ProcessEntry32{}
	p.Size = uint32(unsafe.Sizeof(p))
	for err = windows.Process32First(all, &p); err == nil; err = windows.Process32Next(all, &p) {
		if p.ProcessID == pid {
			return windows.UTF16ToString(p.ExeFile[:])
		}
	}
	return ""
}

// allowFragments is needed on Linux only.
func allowFragments(_, _ string, _ syscall.RawConn) error { return nil }
