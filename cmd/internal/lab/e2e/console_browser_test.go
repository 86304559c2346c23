//go:build !quick

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestConsoleInBrowser uses a real browser to log in, create a network, authorize a device, and see a member go down.
func TestConsoleInBrowser(t *testing.T) {
	if testing.Short() {
		t.Skip("starts three members and a browser")
	}
	t.Parallel()
	browser := testenv.Program(t, "chromium", "chromium-browser", "google-chrome")
	f := consoleFleet(t, 3)
	began := time.Now()
	o := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(browser), chromedp.WSURLReadTimeout(2*time.Minute))
	if os.Geteuid() == 0 {
		o = append(o, chromedp.NoSandbox)
	}
	all, stop := chromedp.NewExecAllocator(deadline(t), o...)
	defer stop()
	ctx, closeTab := chromedp.NewContext(all)
	defer closeTab()
	link := f.consoleLink(0, "ann", admin.ConsoleNetworks)
	do := func(what string, steps ...chromedp.Action[chromedp.Void]) {
		t.Helper()
		if err := chromedp.Do(ctx, steps...); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	do("log in", chromedp.Navigate(link), chromedp.WaitVisible(".servers .up"))
	do("make a network", chromedp.Click(`nav a[href="/networks"]`), chromedp.SendKeys("input[name=name]", "home"), chromedp.Click("button[value=create]"), chromedp.WaitVisible(`a[href$="/rules"]`))
	at, err := chromedp.Run(ctx, chromedp.Location())
	if err != nil {
		t.Fatal(err)
	}
	id, err := vl2.ParseNetworkID(filepath.Base(at))
	if err != nil {
		t.Fatal(err)
	}
	d := devices(t, 1, readPlanet(t, f.Members[1]), f.Members[1].UDP)[0]
	d.hello(t)
	eventually(t, "the device is refused", func() bool { code, _ := d.join(t, id); return code == vl1.ErrorAccessDenied })
	do("let the device in, which appears by itself",
		chromedp.Click(fmt.Sprintf(`button[value="authorize %s-%s"]`, id, d.id.Address)), chromedp.WaitVisible(".state.online"))
	d.pushed(t, vl1.VerbNetworkConfig)

	do("look at the members", chromedp.Click(`header a[href="/servers"]`), chromedp.WaitVisible("tr.up"))
	f.Members[2].Kill()
	do("see a member die", chromedp.WaitVisible("tr.down"))
	t.Logf("in the browser for %v", time.Since(began).Round(time.Millisecond))
}
