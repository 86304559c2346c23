package e2e_test

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestDeviceImport imports a table with rootctl through a follower of three members, while a device that is in keeps asking for its
// configuration. make long NAME=scale-import sets the number of devices, and compares it with a tenth.
func TestDeviceImport(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	size, err := strconv.Atoi(os.Getenv("ROOTD_IMPORT_DEVICES"))
	if err != nil {
		b.importDevices(t, 3000) // several entries of the log
		return
	}
	var small, large time.Duration
	t.Run(fmt.Sprint(size/10), func(t *testing.T) { small = b.importDevices(t, size/10) })
	t.Run(fmt.Sprint(size), func(t *testing.T) { large = b.importDevices(t, size) })
	t.Logf("ten times the devices take %.1f times as long", large.Seconds()/small.Seconds())
}

// importDevices returns how long the first import took.
func (b binaries) importDevices(t *testing.T, size int) time.Duration {
	f := newFleet(t, b.rootd())
	f.Grow()
	follower := f.Grow()
	if os.Getenv("ROOTD_IMPORT_DEVICES") != "" {
		f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	}
	b.ctl(t, follower, "network", "create", "fleet", "--subnet", "10.0.0.0/12")
	all, err := f.Admin(2).Networks(deadline(t))
	if err != nil {
		t.Fatal(err)
	}
	id, inside := all[0].ID, devices(t, 1, readPlanet(t, follower), follower.UDP)[0]
	inside.hello(t)
	b.ctl(t, follower, "network", "device", "authorize", "fleet", inside.id.Address.String())

	table, file := []byte("Node ID;Name\r\n"), filepath.Join(t.TempDir(), "devices.csv")
	for i := range uint64(size) {
		table = fmt.Appendf(table, "%s;device-%d\r\n", vl1.Address(1+(i+1)*0x9e3779b97f%0xfe00000000), i)
	}
	run := func(what string, table []byte, want string, flags ...string) time.Duration {
		if err := os.WriteFile(file, table, 0o600); err != nil {
			t.Fatal(err)
		}
		args := append([]string{"--socket", follower.Socket(), "network", "device", "import", "fleet", file}, flags...)
		cmd := exec.CommandContext(t.Context(), b.rootctl(), args...)
		var out []byte
		var took time.Duration
		cpuBefore := f.cpu()
		answers := inside.askWhile(t, id, func() {
			began := time.Now()
			out, err = cmd.CombinedOutput()
			took = time.Since(began)
		})
		if err != nil || !bytes.Contains(out, []byte(want)) {
			t.Fatalf("%s: %v, and the output lacks %q:\n%.2000s", what, err, want, out)
		}
		eventually(t, "all members have the import", func() bool {
			return status(t, f.Members[1]).Raft.AppliedIndex >= status(t, follower).Raft.AppliedIndex
		})
		cpu := f.cpu()
		for i := range cpu {
			cpu[i] = (cpu[i] - cpuBefore[i]).Round(time.Millisecond)
		}
		t.Logf("%s: %v; CPU of the members %v, of rootctl %v; peak memory of the members %s; %s", what, took.Round(time.Millisecond), cpu,
			(cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Round(time.Millisecond), f.peakMemory(), answers)
		return took
	}
	idle := inside.askWhile(t, id, func() { <-time.After(time.Second) })
	t.Logf("before: peak memory of the members %s; %s", f.peakMemory(), idle)
	took := run("import", table, fmt.Sprintf("%d added, 0 changed", size))
	run("the same table again", table, fmt.Sprintf("0 added, 0 changed, %d unchanged", size))
	export := func() []byte { // binaries.ctl keeps only the end of a long output
		args := []string{"--socket", f.Members[1].Socket(), "network", "device", "list", "fleet", "-o", "csv"}
		out, err := exec.CommandContext(t.Context(), b.rootctl(), args...).Output()
		if err != nil {
			t.Fatalf("export: %v", err)
		}
		return out
	}
	run("its export", export(), fmt.Sprintf("0 added, 0 changed, %d unchanged", size+1))
	run("dry run of new names", bytes.ReplaceAll(table, []byte("device-"), []byte("=")), fmt.Sprintf("%d changed", size), "--dry-run")

	changes, err := f.Admin(0).Changes(deadline(t))
	imports := slices.DeleteFunc(changes, func(c admin.ChangeRecord) bool { return !strings.HasPrefix(c.What, "import devices") })
	if err != nil || len(imports) != 1 || bytes.Contains(export(), []byte("=1")) {
		t.Errorf("the records of imports are %v (%v); want only the first import to have changed something", imports, err)
	}
	return took
}

// askWhile requests the configuration of a network until work has returned, and describes how long the answers took.
func (d *device) askWhile(t *testing.T, id vl2.NetworkID, work func()) string {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	pace := time.NewTicker(60 * time.Millisecond) // below the limit for one endpoint
	defer pace.Stop()
	var took []time.Duration
	for {
		began := time.Now()
		if code, _ := d.join(t, id); code != 0 {
			t.Errorf("the device of the network gets %v", code)
		}
		took = append(took, time.Since(began).Round(100*time.Microsecond))
		select {
		case <-pace.C:
		case <-done:
			slices.Sort(took)
			return fmt.Sprintf("%d requests of a device answered, median %v, slowest %v", len(took), took[len(took)/2], slices.Max(took))
		}
	}
}

// cpu returns the CPU time of each member; 0 where the system does not have it.
func (f *fleet) cpu() (all []time.Duration) {
	for _, m := range f.Members {
		used, _ := procs.CPU(m.Process().PID())
		all = append(all, used)
	}
	return all
}

// peakMemory returns the largest resident size that each member has had.
func (f *fleet) peakMemory() string {
	var all []int
	for _, m := range f.Members {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.Process().PID())) // only Linux has it
		_, peak, _ := strings.Cut(string(text), "VmHWM:")
		var kB int
		_, _ = fmt.Sscan(peak, &kB)
		all = append(all, kB>>10)
	}
	return fmt.Sprint(all, " MiB")
}

// TestDeviceImportInConsole uploads a table, sees what it would do, confirms it, and downloads the devices.
func TestDeviceImportInConsole(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a member")
	}
	t.Parallel()
	f := consoleFleet(t, 1)
	create, err := admin.NewNetwork("home", "10.9.0.0/24", false, nil)
	if err != nil {
		t.Fatal(err)
	}
	n, err := f.Admin(0).CreateNetwork(deadline(t), create)
	if err != nil {
		t.Fatal(err)
	}
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar}
	// send submits a form of names and values, or gets the page if there are none.
	send := func(url string, wantStatus int, form ...string) string {
		t.Helper()
		method, body := http.MethodGet, new(bytes.Buffer)
		w := multipart.NewWriter(body)
		for field := range slices.Chunk(form, 2) {
			method = http.MethodPost
			if field[0] != "table" {
				_ = w.WriteField(field[0], field[1]) // a buffer does not fail
			} else if part, err := w.CreateFormFile("table", "devices.csv"); err == nil {
				_, _ = io.WriteString(part, field[1])
			}
		}
		_ = w.Close()
		r, _ := http.NewRequestWithContext(deadline(t), method, url, body)
		r.Header.Set("Content-Type", w.FormDataContentType())
		answer, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		page, err := io.ReadAll(answer.Body)
		if err != nil || answer.StatusCode != wantStatus || bytes.Contains(page, []byte("<b>old")) && method == http.MethodPost {
			t.Fatalf("%s %s %q: status %d, %v; want %d and no markup from a table:\n%s",
				method, url, form, answer.StatusCode, err, wantStatus, page)
		}
		return html.UnescapeString(string(page))
	}
	has := func(page string, texts ...string) {
		t.Helper()
		if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(page, text) }) {
			t.Errorf("the page lacks one of %q:\n%s", texts, page)
		}
	}
	const table = "name;node id;ip\n=1+1;8a1b2c3d4e;10.9.0.5\n<b>old;77aa00bb11;\n"
	link := f.consoleLink(0, "bob", admin.ConsoleLook)
	base, _, _ := strings.Cut(link, "/login")
	base += "/networks/" + n.ID.String()
	send(link, http.StatusOK)
	send(base+"/import", http.StatusForbidden, "do", "import", "table", table)

	send(f.consoleLink(0, "ann", admin.ConsoleNetworks), http.StatusOK)
	has(send(base+"/import", http.StatusBadRequest, "do", "check", "table", table+"x;1.23E+09\ny;<b>old\n"), "row 4: ", "row 5: ")
	page := send(base+"/import", http.StatusOK, "do", "check", "table", table)
	has(page, "Nothing is changed yet", "2 added", "ip 10.9.0.5")
	checked := regexp.MustCompile(`name="checked" value="([^"]+)"`).FindStringSubmatch(page)
	if checked == nil || strings.Contains(send(base+"/devices.csv", http.StatusOK), "8a1b2c3d4e") {
		t.Fatalf("the check has imported the table, or its page cannot import it:\n%s", page)
	}
	has(send(base+"/import", http.StatusOK, "do", "import", "checked", checked[1]), "Imported: 2 added")
	download := send(base+"/devices.csv", http.StatusOK)
	has(download, "\ufeffaddress,name,ip", "8a1b2c3d4e,'=1+1,10.9.0.5,yes")
	has(send(base+"/import", http.StatusOK, "do", "import", "table", download), "0 added, 0 changed, 2 unchanged")
	changes, err := f.Admin(0).Changes(deadline(t))
	if err != nil || changes[0].By != "ann" || !strings.Contains(changes[0].What, "2 added") {
		t.Errorf("changes: %v, %v; want the import by ann as the last one", changes, err)
	}
}
