package invariants

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func auditLine(verb, subresource, query string, code int) string {
	return fmt.Sprintf(`{"kind":"Event","verb":%q,"objectRef":{"resource":"pods","subresource":%q,"namespace":"shop"},`+
		`"requestURI":"/api?%s","userAgent":"spillway/1.0","responseStatus":{"code":%d}}`+"\n", verb, subresource, query, code)
}

func TestAuditLog(t *testing.T) {
	deletion := auditLine("delete", "", "", 200)
	for name, tc := range map[string]struct {
		chunks []string // the log is read after each
		want   string
	}{
		"an eviction":           {[]string{auditLine("create", "eviction", "", 201)}, "[evict by spillway]"},
		"a refused eviction":    {[]string{auditLine("create", "eviction", "", 429)}, "[]"},
		"a dry run":             {[]string{auditLine("create", "", "dryRun=All", 201)}, "[]"},
		"a read":                {[]string{auditLine("get", "", "", 200)}, "[]"},
		"a line in two parts":   {[]string{deletion[:30], deletion[30:], ""}, "[delete by spillway]"},
		"a start inside a line": {[]string{deletion[30:] + deletion}, "[delete by spillway]"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := fmt.Sprint(readChunks(t, tc.chunks)); got != tc.want {
				t.Errorf("got %s, want %s", got, tc.want)
			}
		})
	}
}

func readChunks(t *testing.T, chunks []string) []Write {
	log := auditLog{path: filepath.Join(t.TempDir(), "audit.log")}
	var text []byte
	var all []Write
	for _, chunk := range chunks {
		text = append(text, chunk...)
		if err := os.WriteFile(log.path, text, 0o600); err != nil {
			t.Fatal(err)
		}

		writes, err := log.read()
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, writes...)
	}

	return all
}
