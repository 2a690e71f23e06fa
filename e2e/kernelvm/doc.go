// Package kernelvm tests the tunnel with in-kernel WireGuard, even on hosts whose kernel lacks it. The test boots
// Debian's cloud kernel in QEMU with package guest as init, and reads the results from the console. It takes about 20
// s, needs no privileges, and is skipped if QEMU or the kernel is unavailable.
//
//	go test -v ./e2e/kernelvm
//
//suite:needs cores=1 memory=1GiB takes=40s
package kernelvm
