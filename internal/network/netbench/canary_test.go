package netbench

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestCanary(t *testing.T) {
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer valid" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer api.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw}))

	for name, test := range map[string]struct {
		edit func(*Canary)
		want []string
	}{
		"healthy":         {func(*Canary) {}, nil},
		"no server":       {func(c *Canary) { c.Pod = netip.AddrPortFrom(c.Pod.Addr(), 0) }, []string{"pod", "service"}},
		"invalid name":    {func(c *Canary) { c.Service = "" }, []string{"dns"}},
		"no token":        {func(c *Canary) { c.AccountDir = t.TempDir() }, []string{"token"}},
		"wrong token":     {func(c *Canary) { c.AccountDir = accountDir(t, "other", ca) }, []string{"api"}},
		"another cluster": {func(c *Canary) { c.AccountDir = accountDir(t, "valid", "") }, []string{"api"}},
	} {
		t.Run(name, func(t *testing.T) {
			canary := Canary{Pod: serve(t), Service: "127.0.0.1", APIServer: api.Listener.Addr().String(), AccountDir: accountDir(t, "valid", ca)}
			test.edit(&canary)

			r := canary.Run(t.Context())
			for part, failed := range map[string]bool{
				"pod": r.PodError != "", "dns": r.DNSError != "", "service": r.ServiceError != "", "api": r.APIError != "", "token": r.NoToken,
			} {
				if failed != slices.Contains(test.want, part) {
					t.Errorf("%s: got %+v, want the failures %v", part, r, test.want)
				}
			}
		})
	}
}

func accountDir(t *testing.T, token, ca string) string {
	dir := t.TempDir()
	for name, content := range map[string]string{"token": token, "ca.crt": ca} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
