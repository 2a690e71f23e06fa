// Package dashboard drives `spillway dashboard` in Chromium. It has what the test, the benchmark and the program in
// the folder screenshot share: a lab with the real CLI, and a small WebDriver client.
//
// The test runs on simulated nodes and needs no root, but it needs chromium and chromedriver.
//
// The page's modules in cmd/spillway/internal/dashboard/web have no build step. No other browser is tested.
//
//	go test -v ./e2e/dashboard
//	make bench-scenarios RUN=Dashboard   # the page and the CLI with 10,000 pods
//
//suite:needs presubmit cores=0.65 memory=2GiB takes=90s
package dashboard
