//go:build !quick

package e2e_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
)

const providerPackage = "oidc-provider@8.8.1"

// startRealProvider starts a certified provider that others wrote, and returns its issuer.
func startRealProvider(t *testing.T, redirect, secret string) string {
	t.Helper()
	npm, node, dir := testenv.Program(t, "npm"), testenv.Program(t, "node"), t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/provider")); err != nil {
		t.Fatal(err)
	}
	install := exec.CommandContext(deadline(t), npm, "install", "--prefix", dir, "--ignore-scripts", "--no-audit", "--no-fund", providerPackage)
	if output, err := install.CombinedOutput(); err != nil {
		t.Fatalf("install %s: %v\n%s", providerPackage, err, output)
	}
	issuer := "http://" + freePort(t).String()
	p, err := procs.Start(procs.Command{Path: node, Args: []string{filepath.Join(dir, "provider.mjs"), issuer, redirect, secret}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	if err := p.WaitOutput(deadline(t), "listening"); err != nil {
		t.Fatal(err)
	}
	return issuer
}

// TestSignInInBrowser signs a device in, renews it, and logs in to the console and out, with a real browser at a real provider.
func TestSignInInBrowser(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	browser := testenv.Program(t, "chromium", "chromium-browser", "google-chrome")
	const pages, secret = "https://" + siteName, "the secret of the test"
	issuer, secretFile := startRealProvider(t, pages+"/signin/callback", secret), filepath.Join(t.TempDir(), "secret")
	s.ctl("pages", "set", siteName, "--no-acme")
	setProvider := func(secret string) []string {
		if err := os.WriteFile(secretFile, []byte(secret), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{"sign-in", "provider", issuer, "--client-id", "rootd", "--client-secret-file", secretFile, "--scope", "groups"}
	}
	s.refuses("does not accept this client ID", setProvider("wrong")...)
	s.ctl(setProvider(secret)...)
	s.ctl("sign-in", "network", "home", "--group", "staff")
	s.ctl("sign-in", "console", "staff", "--role", "networks")
	laptop := s.asking(s.home, 1)[0]

	o := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(browser), chromedp.WSURLReadTimeout(2*time.Minute),
		chromedp.IgnoreCertErrors, chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP "+siteName+" "+s.Members[0].TCP+", MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	if os.Geteuid() == 0 {
		o = append(o, chromedp.NoSandbox)
	}
	all, stop := chromedp.NewExecAllocator(deadline(t), o...)
	defer stop()
	ctx, closeTab := chromedp.NewContext(all)
	defer closeTab()
	do := func(what string, steps ...chromedp.Action[chromedp.Void]) {
		t.Helper()
		for i, step := range steps {
			patience, cancel := context.WithTimeout(ctx, time.Minute)
			err := chromedp.Do(patience, step)
			if cancel(); err != nil {
				page, _ := chromedp.Run(ctx, chromedp.OuterHTML("html"))
				t.Fatalf("%s, step %d: %v\n%s", what, i+1, err, page)
			}
		}
	}
	if err := chromedp.Do(ctx); err != nil { // the browser lives as long as the context that starts it
		t.Fatal(err)
	}
	do("sign the device in", chromedp.Navigate(s.signInPage(laptop)), chromedp.SendKeys("input[name=name]", "laptop"), chromedp.Click("form button"),
		chromedp.SendKeys("input[name=login]", "ann"), chromedp.SendKeys("input[name=password]", "any"), chromedp.Click("button[type=submit]"),
		chromedp.WaitReady("input[value=consent]"), chromedp.Click("button[type=submit]"), chromedp.WaitVisible(".note.good"))
	if code, _ := laptop.join(t, s.home); code != 0 {
		t.Errorf("after the sign-in, the device gets %v", code)
	}
	before := s.ctl("network", "device", "show", "home", "laptop", "-o", "json")
	do("renew it", chromedp.Navigate(pages+"/signin"), chromedp.Click("form button"), chromedp.Click(`button[aria-label="Renew laptop"]`),
		chromedp.WaitVisible(".note.good"))
	until := regexp.MustCompile(`"until": "[^"]+"`).FindString(before)
	if after := s.ctl("network", "device", "show", "home", "laptop", "-o", "json"); strings.Contains(after, until) {
		t.Errorf("the end has not moved:\n%s", after)
	}
	do("log out, and in to the console", chromedp.Navigate(pages), chromedp.Click(".who summary"), chromedp.Click(".who button"),
		chromedp.WaitReady("input[value=console]"), chromedp.Click("form button"),
		chromedp.WaitVisible(`input[aria-label="Select laptop"]`))
	output, code := s.testsSignIn(func(link string) { do("test the sign-in", chromedp.Navigate(link), chromedp.WaitVisible(".note")) })
	if !regexp.MustCompile(`home +group staff +yes`).MatchString(output) || code != 0 {
		t.Errorf("rootctl sign-in test ends with %d:\n%s", code, output)
	}
}
