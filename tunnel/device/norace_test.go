//go:build !race

package device

// bulk is how many bytes have to pass a device in time.
const bulk = 64 << 20
