//go:build !quick

package e2e_test

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rootd/rootd/scripts/testenv"
)

// installFromNPM returns a new directory that has a package.
// Like a build, it has no time limit: on a busy machine npm computes for minutes. It gives up by itself if the registry does not answer.
func installFromNPM(t *testing.T, name string) string {
	t.Helper()
	npm, dir := testenv.Program(t, "npm"), t.TempDir()
	install := exec.CommandContext(t.Context(), npm, "install", "--prefix", dir, "--ignore-scripts", "--no-audit", "--no-fund", name)
	if output, err := install.CombinedOutput(); err != nil {
		t.Fatalf("install %s: %v\n%s", name, err, output)
	}
	return dir
}

// onlyLoopback are the resolver rules that keep a browser on this machine.
const onlyLoopback = "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"

// startBrowser returns the context of a tab in a new browser. The browser runs until the test ends, so each step needs its own time limit.
func startBrowser(t *testing.T, overrides ...chromedp.ExecAllocatorOption) context.Context {
	t.Helper()
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(testenv.Program(t, "chromium", "chromium-browser", "google-chrome")),
		chromedp.WSURLReadTimeout(2 * time.Minute),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", onlyLoopback),
	}
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	allocator, stop := chromedp.NewExecAllocator(t.Context(), slices.Concat(chromedp.DefaultExecAllocatorOptions[:], options, overrides)...)
	t.Cleanup(stop)
	ctx, closeTab := chromedp.NewContext(allocator)
	t.Cleanup(closeTab)
	if err := chromedp.Do(ctx); err != nil { // the browser lives as long as the context that starts it
		t.Fatalf("start the browser: %v", err)
	}
	return ctx
}
