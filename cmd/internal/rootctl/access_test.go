package rootctl

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// TestAccessFile reads a list of devices in the formats that editors and spreadsheets write.
func TestAccessFile(t *testing.T) {
	text := "# my devices\n\n8a1b2c3d4e printer, second floor\n77AABBCCDD\t# laptop\n\"1122334455\";\"phone\"\n8a1b2c3d4e\n0011223344\n"
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(strings.ReplaceAll(text, "\n", "\r\n"))) {
		wide = binary.LittleEndian.AppendUint16(wide, u)
	}
	for _, saved := range []string{text, "\ufeff" + text, string(wide)} {
		o := ruleOptions{file: "-", note: "mine"}
		rules, err := o.rules(&env{stdin: strings.NewReader(saved)}, "allow", []string{"0000000001,0000000002"})
		var got []string
		for _, r := range rules {
			got = append(got, r.Address.String()+" "+r.Note)
		}
		const want = "0000000001 mine|0000000002 mine|8a1b2c3d4e printer, second floor|77aabbccdd laptop|1122334455 phone|0011223344 mine"
		if strings.Join(got, "|") != want || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
	}
	o := ruleOptions{file: "-"}
	if _, err := o.rules(&env{stdin: strings.NewReader("8a1b2c3d4e\nprinter\n")}, "allow", nil); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("a line without an address: %v", err)
	}
}

// accessServer is a fake rootd with one device that uses the relay. Every mode except "everybody" refuses that device.
type accessServer struct {
	admin.Source
	mode string
}

func (c *accessServer) Access(context.Context) (*admin.Access, error) {
	return &admin.Access{Mode: c.mode}, nil
}

func (c *accessServer) ChangeAccess(_ context.Context, change *admin.AccessChange) (*admin.AccessEffect, error) {
	done := &admin.AccessEffect{Mode: change.Mode, Changed: !change.DryRun}
	if change.Mode != "everybody" {
		done.Refused = []vl1.Address{0x8a1b2c3d4e}
	}
	if !change.DryRun {
		c.mode = change.Mode
	}
	return done, nil
}

// rootctl prompts before a change that would refuse a device that uses the relay. --yes skips the prompt.
func TestAccessAsksFirst(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := admin.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	rootd := &accessServer{mode: "everybody"}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- admin.NewServer(rootd, slog.New(slog.DiscardHandler)).Run(ctx, l) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	for _, c := range []struct {
		args, answer, mode string
		code               int
	}{
		{"access set list", "", "everybody", exitFailed},
		{"access set list", "n\n", "everybody", exitFailed},
		{"access preview list", "", "everybody", exitOK},
		{"access set list", "y\n", "list", exitOK},
		{"access set everybody", "", "everybody", exitOK},
		{"access set networks --yes", "", "networks", exitOK},
		{"access", "", "networks", exitOK},
		{"access deny", "", "networks", exitUsage},
	} {
		var out, errs strings.Builder
		e := &env{stdin: strings.NewReader(c.answer), stdout: &out, stderr: &errs, getenv: func(string) string { return "" }, now: time.Now}
		code := run(t.Context(), e, append(strings.Fields(c.args), "--socket", socket))
		if code != c.code || rootd.mode != c.mode {
			t.Errorf("%s, answer %q: code %d, open to %s\n%s%s", c.args, c.answer, code, rootd.mode, &out, &errs)
		}
		if shown := fmt.Sprint(&out, &errs); strings.HasSuffix(c.args, " list") != strings.Contains(shown, "1 device that relays now would be refused\n  8a1b2c3d4e") {
			t.Errorf("%s shows\n%s", c.args, shown)
		}
	}
}
