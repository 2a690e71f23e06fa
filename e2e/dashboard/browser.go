//go:build linux

package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// Keys for Browser.Press. See https://www.w3.org/TR/webdriver2/#keyboard-actions.
const (
	KeyTab    = "\ue004"
	KeyEnter  = "\ue007"
	KeyEscape = "\ue00c"
)

// Logs for StartBrowser and Browser.Log.
const (
	ConsoleLog = "browser"     // console messages, exceptions and CSP violations
	NetworkLog = "performance" // events of the DevTools protocol, as JSON
)

// Browser is a session of headless Chromium with one tab. It ends with its lab at the latest.
type Browser struct {
	session string // URL
}

// LogEntry is an entry of ConsoleLog or NetworkLog.
type LogEntry struct{ Level, Source, Message string }

// MissingPrerequisites returns an error if this machine lacks a program that StartBrowser needs.
func MissingPrerequisites() error {
	for _, program := range []string{"chromium", "chromedriver"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s is not installed: run make prerequisites, or apt-get install chromium chromium-driver", program)
		}
	}
	return nil
}

// chromiumArgs confines Chromium to 127.0.0.1. The resolver rule also applies to IP addresses.
func chromiumArgs(dir string) []string {
	args := []string{
		"--headless", "--remote-debugging-pipe", "--user-data-dir=" + filepath.Join(dir, "profile"),
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server",
		"--disable-background-networking", "--disable-component-update", "--disable-domain-reliability", "--disable-sync",
		"--disable-breakpad", "--disable-extensions", "--disable-features=MediaRouter,OptimizationHints",
		"--disable-gpu", "--disable-lcd-text", "--hide-scrollbars", "--lang=en-US", "--window-size=1440,1000",
	}

	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // Chromium does not start as root otherwise
	}
	return args
}

// StartBrowser starts Chromium, and records the given logs. A lab can have one browser.
func (b *Testbed) StartBrowser(ctx context.Context, logs ...string) (*Browser, error) {
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		return nil, err
	}

	dir := filepath.Join(b.Lab.Dir(), "chromium")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}

	driver, err := b.Lab.Start(ctx, lab.Process{Name: "chromedriver", Path: "chromedriver", Args: []string{"--port=0"},
		Env: []string{"HOME=" + dir, "XDG_CONFIG_HOME=" + dir, "XDG_CACHE_HOME=" + dir}})
	if err != nil {
		return nil, err
	}

	port, err := waitForOutput(ctx, driver, regexp.MustCompile(`successfully on port (\d+)\.`))
	if err != nil {
		return nil, err
	}

	levels := map[string]string{}
	for _, log := range logs {
		levels[log] = "ALL"
	}

	browser := &Browser{session: "http://127.0.0.1:" + port + "/session"}
	var created struct{ SessionID string }
	err = browser.call(ctx, http.MethodPost, "", object{"capabilities": object{"alwaysMatch": object{
		"timeouts":           object{"script": Timeout.Milliseconds()},
		"goog:chromeOptions": object{"binary": chromium, "args": chromiumArgs(dir)},
		"goog:loggingPrefs":  levels,
	}}}, &created)
	if err != nil {
		return nil, fmt.Errorf("start Chromium: %w", err)
	}

	browser.session += "/" + created.SessionID
	return browser, nil
}

// object is a JSON object.
type object = map[string]any

// call sends a WebDriver command, and decodes its value into result unless that is nil.
func (b *Browser) call(ctx context.Context, method, path string, params object, result any) error {
	body, err := json.Marshal(params)
	if err != nil {
		return err
	}

	request, err := http.NewRequestWithContext(ctx, method, b.session+path, bytes.NewReader(body))
	if err != nil {
		return err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	var reply struct{ Value json.RawMessage }
	if err := json.NewDecoder(response.Body).Decode(&reply); err != nil {
		return fmt.Errorf("read the response to %s: %w", path, err)
	}
	if response.StatusCode != http.StatusOK {
		var failure struct{ Message string }
		err := json.Unmarshal(reply.Value, &failure)
		return errors.Join(fmt.Errorf("%s %s: %s", method, path, failure.Message), err)
	}
	if result == nil {
		return nil
	}

	return json.Unmarshal(reply.Value, result)
}

// Close ends Chromium.
func (b *Browser) Close(ctx context.Context) error {
	return b.call(ctx, http.MethodDelete, "", object{}, nil)
}

// Open loads a page.
func (b *Browser) Open(ctx context.Context, url string) error {
	return b.call(ctx, http.MethodPost, "/url", object{"url": url}, nil)
}

// Run runs script as the body of a function in the page, and decodes what it returns into result, which may be nil. If
// the script returns a promise, Run waits for it.
func (b *Browser) Run(ctx context.Context, result any, script string, args ...any) error {
	return b.call(ctx, http.MethodPost, "/execute/sync", object{"script": script, "args": append([]any{}, args...)}, result)
}

// Press presses and releases a key.
func (b *Browser) Press(ctx context.Context, key string) error {
	return b.call(ctx, http.MethodPost, "/actions", object{"actions": []object{{"type": "key", "id": "keyboard",
		"actions": []object{{"type": "keyDown", "value": key}, {"type": "keyUp", "value": key}}}}}, nil)
}

// Log returns the entries of a log since the last call. It is an extension of chromedriver.
func (b *Browser) Log(ctx context.Context, name string) (entries []LogEntry, err error) {
	err = b.call(ctx, http.MethodPost, "/se/log", object{"type": name}, &entries)
	return entries, err
}

// DevTools sends a command of the Chrome DevTools Protocol. It is an extension of chromedriver.
func (b *Browser) DevTools(ctx context.Context, command string, params map[string]any, result any) error {
	if params == nil {
		params = object{}
	}
	return b.call(ctx, http.MethodPost, "/goog/cdp/execute", object{"cmd": command, "params": params}, result)
}
