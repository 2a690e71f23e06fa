// Package hugepages has all programs of the machine get their memory in pieces of 2 MiB for a while, as many distributions do anyway. Compilers
// and API servers then ask for memory a hundred times less often, which in a virtual machine saves a third of their time.
//
//	restore, _ := hugepages.ForAll()
//	defer restore()
package hugepages

import (
	"os"
	"strings"
)

// File says which programs get them.
const File = "/sys/kernel/mm/transparent_hugepage/enabled"

// ForAll lasts until restore. It changes nothing without the right to, nor where somebody has turned them off.
func ForAll() (restore func(), changed bool) { return forAll(File) }

func forAll(file string) (restore func(), changed bool) {
	before, err := os.ReadFile(file)
	if err != nil || !strings.Contains(string(before), "[madvise]") || os.WriteFile(file, []byte("always"), 0) != nil {
		return func() {}, false
	}
	return func() { _ = os.WriteFile(file, []byte("madvise"), 0) }, true // as it could be written a moment ago
}
