//go:build race

package device

// bulk is less here: the race detector looks at every byte of every packet.
const bulk = 8 << 20
