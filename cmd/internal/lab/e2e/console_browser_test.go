//go:build !quick

package e2e_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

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
	f := consoleFleet(t, 3)
	began := time.Now()
	b := &tab{T: t, ctx: startBrowser(t)}
	link := f.consoleLink(0, "ann", admin.ConsoleNetworks)
	b.doEach("log in", chromedp.Navigate(link), chromedp.WaitVisible(".servers .up"))
	b.doEach("make a network", chromedp.Click(`nav a[href="/networks"]`), chromedp.SendKeys("input[name=name]", "home"),
		chromedp.Click("button[value=create]"), chromedp.WaitVisible(`a[href$="/rules"]`))
	id, err := vl2.ParseNetworkID(filepath.Base(b.evaluate("location.href")))
	if err != nil {
		t.Fatal(err)
	}
	d := devices(t, 1, readPlanet(t, f.Members[1]), f.Members[1].UDP)[0]
	d.hello(t)
	eventually(t, "the device is refused", func() bool { code, _ := d.join(t, id); return code == vl1.ErrorAccessDenied })
	b.doEach("let the device in, which appears by itself",
		chromedp.Click(fmt.Sprintf(`button[value="authorize %s-%s"]`, id, d.id.Address)), chromedp.WaitVisible(".state.online"))
	d.pushed(t, vl1.VerbNetworkConfig)

	b.doEach("look at the members", chromedp.Click(`header a[href="/servers"]`), chromedp.WaitVisible("tr.up"))
	f.Members[2].Kill()
	b.doEach("see a member die", chromedp.WaitVisible("tr.down"))
	t.Logf("in the browser for %v", time.Since(began).Round(time.Millisecond))
}
